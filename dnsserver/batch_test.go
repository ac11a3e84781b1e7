package dnsserver

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// memoryCatalog is a MemoryLookup that has every result in memory, except for the service "slow".
// It counts the lookups that return a result.
type memoryCatalog struct {
	services map[string][]health.Entry
	nodes    Lookup
	// lag is the LastContact of each result.
	lag time.Duration
	// wait, if it is set, is called by each lookup of the service "slow".
	wait    func(context.Context)
	lookups atomic.Int64
}

func newMemoryCatalog() *memoryCatalog {
	host := &catalog.Node{Name: "host", Address: "10.0.0.1"}
	alias := &catalog.Node{Name: "alias", Address: "db.example.com"}
	at := func(node *catalog.Node, address string) health.Entry {
		return instance(node, catalog.Service{Name: "any", ID: address, Address: address, Port: 80, Weights: catalog.Weights{Passing: 1}})
	}
	c := &memoryCatalog{nodes: lookupIn(nil, host, alias), services: map[string][]health.Entry{
		"web": {at(host, "10.0.1.1")}, "slow": {at(host, "10.0.1.2")}, "named": {at(alias, "")},
	}}
	for i := range maxBatchRecords + 1 {
		c.services["large"] = append(c.services["large"], at(host, fmt.Sprint("10.0.2.", i+1)))
	}
	return c
}

func isSlow(q any) bool {
	service, ok := q.(*health.ServiceQuery)
	return ok && service.Service == "slow"
}

func (c *memoryCatalog) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	if isSlow(q) && c.wait != nil {
		c.wait(ctx)
	}
	c.lookups.Add(1)
	meta := mvcc.Meta{Index: 1, LastContact: c.lag}
	if service, ok := q.(*health.ServiceQuery); ok {
		return c.services[service.Service], meta, nil
	}
	value, _, err := c.nodes.Read(ctx, o, q)
	return value, meta, err
}

func (c *memoryCatalog) TryRead(o mvcc.ReadOptions, q any) (any, mvcc.Meta, bool) {
	if isSlow(q) {
		return nil, mvcc.Meta{}, false
	}
	value, meta, err := c.Read(context.Background(), o, q)
	return value, meta, err == nil
}

// effects counts the side effects of queries, such as metrics and recorded consumers.
type effects struct {
	unrecorded
	measured, consumers, failed, stale, limited atomic.Int64
}

func (e *effects) Served(consumer.Lookup, consumer.Version, bool, time.Duration) { e.consumers.Add(1) }

func (e *effects) DNSFailed(string, bool) { e.failed.Add(1) }

func (e *effects) record(c *Config) {
	c.Consumers, c.Incidents = e, e
	c.Metrics = fakeMetrics{
		answered: func(string, string, time.Duration) { e.measured.Add(1) },
		limited:  func(Transport) { e.limited.Add(1) },
		stale:    func() { e.stale.Add(1) },
	}
}

func (e *effects) String() string {
	return fmt.Sprintf("%d measured, %d consumers, %d failed, %d stale, %d limited",
		e.measured.Load(), e.consumers.Load(), e.failed.Load(), e.stale.Load(), e.limited.Load())
}

// respondInTwoSteps answers a query as the UDP server does. It first attempts the query without
// blocking, as the goroutine that reads the socket does. If the query is postponed, it answers it
// again as a worker goroutine does.
func respondInTwoSteps(s *Server, query []byte) (reply []byte, postponed bool) {
	client := netip.MustParseAddr("192.0.2.1")
	batch := &batchContext{client: client}
	reply = s.respond(batch, query, nil, UDP, new(scratch))
	if !batch.postponed.Load() {
		return reply, false
	}
	ctx := newQueryContext(context.Background(), lookupTimeout, client)
	defer ctx.end()
	ctx.earlier = &batch.lookup
	return s.respond(ctx, query, nil, UDP, new(scratch)), true
}

// Only a query that is known not to block is answered within its batch of UDP packets. Other
// queries are postponed to a worker. Either way, a query gets the same reply and has the same side
// effects as one that goes directly to a worker.
func TestWhichQueriesArePostponed(t *testing.T) {
	recursor := startOther(t, "db.example.com. 0 IN A 192.0.2.7")
	for _, tc := range []struct {
		name, qtype string
		lag         time.Duration
		// first and later say whether the first query and its repetition are postponed.
		first, later bool
	}{
		{name: "web.service.consul", qtype: "A", first: true}, // the first query computes the plan
		{name: "web.service.consul", qtype: "SRV", first: true},
		{name: "web.service.dc1.consul", qtype: "AAAA", first: true},
		{name: "large.weighted.consul", qtype: "A", first: true},
		{name: "missing.service.consul", qtype: "A"},
		{name: "host.node.consul", qtype: "A"},
		{name: "host.node.consul", qtype: "AAAA"},
		{name: "missing.node.consul", qtype: "A"},
		{name: "0a000001.addr.dc1.consul", qtype: "A"},
		{name: "nonsense.consul", qtype: "A"},

		{name: "slow.service.consul", qtype: "A", first: true, later: true},
		{name: "web.service.consul", qtype: "A", lag: time.Minute, first: true, later: true},
		{name: "web.service.dc2.consul", qtype: "A", first: true, later: true},
		{name: "large.service.consul", qtype: "A", first: true, later: true},
		{name: "large.weighted.consul", qtype: "SRV", first: true, later: true},
		{name: "named.service.consul", qtype: "A", first: true, later: true},
		{name: "named.service.consul", qtype: "SRV", first: true, later: true},
		{name: "alias.node.consul", qtype: "A", first: true, later: true},
		{name: "web.query.consul", qtype: "A", first: true, later: true},
		{name: "nonsense.consul", qtype: "SOA", first: true, later: true},
		{name: "nonsense.consul", qtype: "NS", first: true, later: true},
		{name: "1.0.0.10.in-addr.arpa", qtype: "PTR", first: true, later: true},
		{name: "db.example.com", qtype: "A", first: true, later: true},
	} {
		t.Run(tc.name+" "+tc.qtype, func(t *testing.T) {
			start := func() (*Server, *memoryCatalog, *effects) {
				c, e := newMemoryCatalog(), new(effects)
				c.lag = tc.lag
				s := newServer(t, c, e.record, forwarding(recursor), func(c *Config) {
					c.Settings.ClientQueriesPerSecond = 2
				})
				t.Cleanup(s.settings.Load().recursors.Close)
				return s, c, e
			}
			batched, batchedCatalog, batchedEffects := start()
			plain, plainCatalog, plainEffects := start()
			query := packedQuery(t, 1, tc.name, tc.qtype)
			for i, wantPostponed := range []bool{tc.first, tc.later, false} { // the third exceeds the rate limit
				got, postponed := respondInTwoSteps(batched, query)
				ctx := newQueryContext(t.Context(), lookupTimeout, netip.MustParseAddr("192.0.2.1"))
				want := plain.respond(ctx, query, nil, UDP, new(scratch))
				ctx.end()
				if postponed != wantPostponed {
					t.Errorf("query %d: postponed = %t, want %t", i+1, postponed, wantPostponed)
				}
				if !slices.Equal(got, want) {
					t.Errorf("query %d: got the reply %x, want %x", i+1, got, want)
				}
			}
			if got, want := batchedEffects.String(), plainEffects.String(); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
			if got, want := batchedCatalog.lookups.Load(), plainCatalog.lookups.Load(); got != want {
				t.Errorf("got %d lookups, want %d", got, want)
			}
		})
	}
}

// packedQuery returns an encoded query that accepts a large reply.
func packedQuery(t testing.TB, id uint16, name, qtype string) []byte {
	t.Helper()
	m := question(name, qtype).SetEdns0(4096, false)
	m.Id = id
	packed, err := m.Pack()
	if err != nil {
		t.Fatal(err)
	}
	return packed
}

// If a lookup tries to wait on its context while its query is attempted within a UDP batch, the
// query is postponed to a worker. Code that is unaware of batches therefore cannot block a batch by
// waiting on the context.
func TestWaitingOnTheContextPostponesAQuery(t *testing.T) {
	for name, wait := range map[string]func(context.Context){
		"Done": func(ctx context.Context) { <-ctx.Done() },
		"Err":  func(ctx context.Context) { _ = ctx.Err() },
		"a derived context": func(ctx context.Context) {
			derived, cancel := context.WithTimeout(ctx, time.Hour)
			defer cancel()
			<-derived.Done()
		},
		"the context for recursors": func(ctx context.Context) { <-withoutDeadline(ctx).Done() },
	} {
		ctx := new(batchContext)
		wait(ctx)
		if !ctx.postponed.Load() {
			t.Errorf("%s: the query is not postponed", name)
		}
	}
}

func TestSecondLookupPostponesAQuery(t *testing.T) {
	c := newMemoryCatalog()
	s := newServer(t, c)
	q := &query{server: s, settings: s.settings.Load(), batch: new(batchContext), reply: new(dns.Msg)}
	for i, service := range []string{"web", "large"} {
		_, err := read[[]health.Entry](q, &health.ServiceQuery{Service: service})
		if want := i > 0; q.isPostponed() != want || (err != nil) != want {
			t.Errorf("lookup %d: postponed = %t with the error %v, want %t", i+1, q.isPostponed(), err, want)
		}
	}
	if kept := q.batch.lookup.value.([]health.Entry); &kept[0] != &c.services["web"][0] {
		t.Error("the worker would not get the result of the first lookup")
	}
}
