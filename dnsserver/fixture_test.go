package dnsserver

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/limit/cache/cachetest"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/wallclock/clocktest"
)

// fakeLookup implements Lookup with functions. A missing function finds nothing.
type fakeLookup struct {
	service  func(context.Context, mvcc.ReadOptions, *health.ServiceQuery) ([]health.Entry, error)
	node     func(context.Context, mvcc.ReadOptions, *catalog.NodeQuery) (*catalog.Node, error)
	address  func(context.Context, mvcc.ReadOptions, *catalog.AddressQuery) (*catalog.AddressOwner, error)
	prepared func(*prepared.Execute) *prepared.Found
}

var _ Lookup = fakeLookup{}

func (f fakeLookup) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	if err := checkDatacenter(o); err != nil {
		return nil, mvcc.Meta{}, err
	}
	meta := mvcc.Meta{Index: 1}
	switch q := q.(type) {
	case *health.ServiceQuery:
		if f.service == nil {
			return []health.Entry(nil), meta, nil
		}
		entries, err := f.service(ctx, o, q)
		return entries, meta, err
	case *catalog.NodeQuery:
		if f.node == nil {
			return (*catalog.Node)(nil), meta, nil
		}
		node, err := f.node(ctx, o, q)
		return node, meta, err
	case *prepared.Execute:
		if f.prepared == nil {
			return (*prepared.Found)(nil), meta, nil
		}
		return f.prepared(q), meta, nil
	case *catalog.AddressQuery:
		if f.address == nil {
			return (*catalog.AddressOwner)(nil), meta, nil
		}
		owner, err := f.address(ctx, o, q)
		return owner, meta, err
	}
	return nil, meta, fmt.Errorf("no test answers a %T", q)
}

// checkDatacenter fails like an agent that knows only the datacenters dc1 and dc2.
func checkDatacenter(o mvcc.ReadOptions) error {
	if o.Datacenter != "" && o.Datacenter != "dc1" && o.Datacenter != "dc2" {
		return &mvcc.Error{Code: mvcc.NoPath, Text: "No path to datacenter"}
	}
	return nil
}

func (fakeLookup) TryRead(mvcc.ReadOptions, any) (any, mvcc.Meta, bool) {
	return nil, mvcc.Meta{}, false
}

// lookupIn returns a Lookup that searches lists of instances and nodes.
func lookupIn(entries []health.Entry, nodes ...*catalog.Node) fakeLookup {
	for _, e := range entries {
		nodes = append(nodes, e.Node)
	}
	return fakeLookup{
		service: func(_ context.Context, _ mvcc.ReadOptions, q *health.ServiceQuery) ([]health.Entry, error) {
			var found []health.Entry
			for _, e := range entries {
				if strings.EqualFold(e.Service.Name, q.Service) && hasTags(e.Service.Tags, q.Tags) {
					found = append(found, e)
				}
			}
			return found, nil
		},
		node: func(_ context.Context, _ mvcc.ReadOptions, q *catalog.NodeQuery) (*catalog.Node, error) {
			for _, n := range nodes {
				if strings.EqualFold(n.Name, q.Name) {
					return n, nil
				}
			}
			return nil, nil
		},
		address: func(_ context.Context, _ mvcc.ReadOptions, q *catalog.AddressQuery) (*catalog.AddressOwner, error) {
			for _, n := range nodes {
				if n.Address == q.Address {
					return &catalog.AddressOwner{Node: n}, nil
				}
			}
			for _, e := range entries {
				if e.Service.Address == q.Address {
					return &catalog.AddressOwner{Service: e.Service}, nil
				}
			}
			return nil, nil
		},
	}
}

func hasTags(have, want []string) bool {
	return !slices.ContainsFunc(want, func(w string) bool {
		return !slices.ContainsFunc(have, func(h string) bool { return strings.EqualFold(h, w) })
	})
}

// instance returns an instance with checks in the given states.
func instance(node *catalog.Node, service catalog.Service, states ...health.Status) health.Entry {
	service.Node = node.Name
	if service.ID == "" {
		service.ID = service.Name
	}
	e := health.Entry{Node: node, Service: &service}
	for i, s := range states {
		e.Checks = append(e.Checks, &health.Check{Node: node.Name, ID: fmt.Sprint("c", i), Status: s})
	}
	return e
}

// lockedSource is a seeded random source for concurrent use.
type lockedSource struct {
	mu  sync.Mutex
	pcg *rand.PCG
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pcg.Uint64()
}

func defaultSettings() Settings {
	return Settings{
		AllowStale:                  true,
		MaxStale:                    87600 * time.Hour,
		UDPAnswerLimit:              3,
		EnableAdditionalNodeMetaTXT: true,
		SOA:                         SOA{Refresh: 3600, Retry: 600, Expire: 86400},
	}
}

// newServer returns a server for the domain consul. and the datacenter dc1, with a
// fixed clock.
func newServer(t testing.TB, lookup Lookup, change ...func(*Config)) *Server {
	t.Helper()
	c := Config{
		Datacenter: "dc1",
		NodeName:   "m1",
		Domain:     "consul.",
		Settings:   defaultSettings(),
		Lookup:     lookup,
		Clock:      clocktest.Of(func() time.Time { return time.Unix(1700000000, 0) }),
		Random:     &lockedSource{pcg: rand.NewPCG(1, 2)},

		Caches: cachetest.Pool(), Results: sizeFunc(func(any) int { return 0 }),
		Consumers: unrecorded{}, Metrics: fakeMetrics{}, Incidents: unrecorded{}, Logger: slog.New(slog.DiscardHandler),
	}
	for _, f := range change {
		f(&c)
	}
	s, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// sizeFunc estimates the sizes of results.
type sizeFunc func(result any) int

func (f sizeFunc) Size(result any) int { return f(result) }

// question returns a query as a resolver sends it.
func question(name, qtype string) *dns.Msg {
	m := new(dns.Msg)
	m.SetQuestion(dns.Fqdn(name), dns.StringToType[qtype])
	return m
}

// lines formats each record except OPT as a line of text and sorts the lines.
func lines(records []dns.RR) []string {
	out := []string{}
	for _, rr := range records {
		if rr.Header().Rrtype != dns.TypeOPT {
			out = append(out, strings.Join(strings.Fields(rr.String()), " "))
		}
	}
	slices.Sort(out)
	return out
}

// unrecorded ignores consumers and incidents.
type unrecorded struct{ consumer.Recorder }

func (unrecorded) Served(consumer.Lookup, consumer.Version, bool, time.Duration) {}
func (unrecorded) DNSFailed(string, bool)                                        {}
func (unrecorded) DNSLimited()                                                   {}

// fakeMetrics passes the metrics to those of its functions that are set.
type fakeMetrics struct {
	answered func(kind, code string, took time.Duration)
	limited  func(Transport)
	stale    func()
}

func (m fakeMetrics) DNS(kind, code string, took time.Duration) {
	if m.answered != nil {
		m.answered(kind, code, took)
	}
}

func (m fakeMetrics) DNSLimited(byUDP bool) {
	if m.limited != nil {
		m.limited(map[bool]Transport{true: UDP, false: TCP}[byUDP])
	}
}

func (m fakeMetrics) Count(name string) {
	if m.stale != nil && name == "dns.stale_queries" {
		m.stale()
	}
}
