package dnsserver

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// outageLookup is a Lookup that returns separate metadata for node results and service results. A
// lookup of the node "cold" gets no response.
type outageLookup struct{ node, service mvcc.Meta }

func (outageLookup) TryRead(mvcc.ReadOptions, any) (any, mvcc.Meta, bool) {
	return nil, mvcc.Meta{}, false
}

func (l outageLookup) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	node, meta := &catalog.Node{Name: "n", Address: "10.0.0.1"}, l.service
	if q, ok := q.(*catalog.NodeQuery); ok {
		if meta = l.node; q.Name == "cold" {
			<-ctx.Done()
			return nil, meta, ctx.Err()
		}
	}
	value, _, err := lookupIn([]health.Entry{
		instance(node, catalog.Service{Name: "web"}),
		instance(node, catalog.Service{Name: "alias", Address: "n.node.consul"}),
		instance(node, catalog.Service{Name: "lost", ID: "1", Port: 1, Address: "cold.node.consul"}),
		instance(node, catalog.Service{Name: "lost", ID: "2", Port: 2, Address: "cold.node.consul"}),
	}).Read(ctx, o, q)
	return value, meta, err
}

func TestAnswersDuringOutages(t *testing.T) {
	cached := mvcc.Meta{Cached: true}
	for _, c := range []struct {
		lookup         outageLookup
		service, qtype string
		answers        int // zero for SERVFAIL
		stale          string
	}{
		{outageLookup{service: mvcc.Meta{LastContact: time.Second}}, "web", "A", 1, ""},
		{outageLookup{service: mvcc.Meta{LastContact: time.Minute}}, "web", "A", 1, "no leader"},
		{outageLookup{service: mvcc.Meta{HeldInstances: 1}}, "web", "SRV", 1, "held"},
		{outageLookup{service: cached}, "web", "A", 1, "cached"},
		{outageLookup{node: cached}, "alias", "A", 2, "cached"},
		{outageLookup{cached, cached}, "alias", "A", 2, "cached"},
		{outageLookup{service: cached}, "lost", "SRV", 2, "cached"},
		{outageLookup{service: cached}, "lost", "A", 0, ""},
		{outageLookup{service: cached}, "lost", "CNAME", 1, "cached"},
	} {
		synctest.Test(t, func(t *testing.T) {
			query, _ := question(c.service+".service.consul", c.qtype).SetEdns0(1232, false).Pack()
			reply, began := new(dns.Msg), time.Now()
			if err := reply.Unpack(newServer(t, c.lookup).respond(t.Context(), query, nil, UDP, new(scratch))); err != nil {
				t.Fatal(err)
			}
			stale := ""
			for _, o := range reply.IsEdns0().Option {
				if e := o.(*dns.EDNS0_EDE); e.InfoCode == dns.ExtendedErrorCodeStaleAnswer {
					stale += e.ExtraText
				}
			}
			failed := reply.Rcode == dns.RcodeServerFailure
			if stale != c.stale || len(reply.Answer) != c.answers || failed != (c.answers == 0) || time.Since(began) > staleChaseTimeout {
				t.Errorf("%+v: got after %v:\n%v", c, time.Since(began), reply)
			}
		})
	}
}

func TestFailedReverseLookupUsesOnlyPositiveAnswers(t *testing.T) {
	s := newServer(t, fakeLookup{address: func(context.Context, mvcc.ReadOptions, *catalog.AddressQuery) (*catalog.AddressOwner, error) {
		return nil, &mvcc.Error{Code: mvcc.NoLeader}
	}}, forwarding(startOther(t, "1.2.0.192.in-addr.arpa. 60 IN PTR www.example.com.")))
	for name, want := range map[string]int{"1.2.0.192.in-addr.arpa": dns.RcodeSuccess, "2.2.0.192.in-addr.arpa": dns.RcodeServerFailure} {
		if reply := s.Answer(t.Context(), question(name, "PTR"), UDP); reply.Rcode != want {
			t.Errorf("%s: got\n%v", name, reply)
		}
	}
}
