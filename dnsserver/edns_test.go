package dnsserver

import (
	"context"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/wallclock/clocktest"
)

// exchangeEDNS sends an A query with EDNS over UDP, and returns the reply and its size.
func exchangeEDNS(t *testing.T, s *Server, name string, size int, do bool) (*dns.Msg, int) {
	t.Helper()
	query, _ := question(name, "A").SetEdns0(uint16(size), do).Pack()
	ctx := newQueryContext(t.Context(), lookupTimeout, netip.MustParseAddr("192.0.2.1"))
	defer ctx.end()
	out, reply := s.respond(ctx, query, nil, UDP, new(scratch)), new(dns.Msg)
	if err := reply.Unpack(out); err != nil || reply.IsEdns0() == nil || len(out) > size {
		t.Fatalf("%s: got %d of %d bytes, %v:\n%v", name, len(out), size, err, reply)
	}
	return reply, len(out)
}

func TestRepliesCopyDO(t *testing.T) {
	other := startOther(t)
	for _, do := range []bool{false, true} {
		s := newServer(t, vectorLookup(), forwarding(other), func(c *Config) { c.Settings.ClientQueriesPerSecond = 3 })
		for _, name := range []string{"web.service.consul", "none.service.consul", "example.com", "limited.service.consul"} {
			reply, _ := exchangeEDNS(t, s, name, 1232, do)
			if opt := reply.IsEdns0(); opt.Do() != do || opt.UDPSize() != 1232 || reply.Truncated != (name == "limited.service.consul") {
				t.Errorf("DO %v: got\n%v", do, reply)
			}
		}
	}
}

func TestExtendedErrorGoesBeforeRecords(t *testing.T) {
	other := startOther(t, numbered("www.example.com. 60 IN A 192.0.2.%d", 40)...)
	var later atomic.Int64
	s := newServer(t, cachedLookup{&sharedLookup{manyInstances(40)}}, forwarding(other), func(c *Config) {
		c.Clock = clocktest.Of(func() time.Time { return time.Unix(later.Load(), 0) })
	})
	exchangeEDNS(t, s, "www.example.com", 4096, false)
	other.fails.Store(true)
	later.Store(100)
	for _, name := range []string{"web.service.consul", "www.example.com"} {
		whole, size := exchangeEDNS(t, s, name, 1000, false)
		bare := size - 6 - len(whole.IsEdns0().Option[0].(*dns.EDNS0_EDE).ExtraText)
		for _, c := range []struct{ size, answers, options int }{{size, 40, 1}, {size - 1, 40, 0}, {bare, 40, 0}, {bare - 1, 39, 0}} {
			reply, _ := exchangeEDNS(t, s, name, c.size, false)
			if len(reply.Answer) != c.answers || len(reply.IsEdns0().Option) != c.options {
				t.Errorf("%s %+v: got %d answers and %v", name, c, len(reply.Answer), reply.IsEdns0().Option)
			}
		}
	}
}

// cachedLookup marks all results as cached.
type cachedLookup struct{ Lookup }

func (l cachedLookup) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	value, _, err := l.Lookup.Read(ctx, o, q)
	return value, mvcc.Meta{Cached: true}, err
}
