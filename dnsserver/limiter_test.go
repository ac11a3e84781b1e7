package dnsserver

import (
	"encoding/binary"
	"net/netip"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/internal/wallclock/clocktest"
)

func TestClientsAreLimited(t *testing.T) {
	now, limited := time.Unix(1700000000, 0), map[Transport]int{}
	s := newServer(t, vectorLookup(), func(c *Config) {
		c.Settings.ClientQueriesPerSecond = 2
		c.Clock = clocktest.Of(func() time.Time { return now })
		c.Metrics = fakeMetrics{limited: func(t Transport) { limited[t]++ }}
	})
	query, err := question("nothing.node.consul", "A").Pack()
	if err != nil {
		t.Fatal(err)
	}
	ask := func(client string, transport Transport) *dns.Msg {
		t.Helper()
		ctx := newQueryContext(t.Context(), lookupTimeout, netip.MustParseAddr(client))
		defer ctx.end()
		reply := new(dns.Msg)
		out := s.respond(ctx, query, nil, transport, &scratch{buffers: *newBuffers()})
		if err := reply.Unpack(out); err != nil || len(reply.Question) != 1 || reply.Question[0].Name != "nothing.node.consul." {
			t.Fatalf("got %v, %v", reply, err)
		}
		if reply.Truncated && len(out) > len(query) {
			t.Errorf("%d bytes answer %d", len(out), len(query))
		}
		return reply
	}
	for _, step := range []struct {
		client    string
		transport Transport
		wait      time.Duration
		rcode     int
		truncated bool
	}{
		{"10.0.0.1", UDP, 0, dns.RcodeNameError, false},
		{"::ffff:10.0.0.1", UDP, 0, dns.RcodeNameError, false},
		{"10.0.0.1", UDP, 0, dns.RcodeSuccess, true},
		{"10.0.0.2", UDP, 0, dns.RcodeNameError, false},
		{"10.0.0.1", TCP, 0, dns.RcodeNameError, false},
		{"10.0.0.1", TCP, 0, dns.RcodeNameError, false},
		{"10.0.0.1", TCP, 0, dns.RcodeRefused, false},
		{"2001:db8::1", UDP, 0, dns.RcodeNameError, false},
		{"2001:db8::ffff:0:0:2", UDP, 0, dns.RcodeNameError, false},
		{"2001:db8::3", UDP, 0, dns.RcodeSuccess, true},
		{"2001:db8:0:1::3", UDP, 0, dns.RcodeNameError, false},
		{"10.0.0.1", UDP, time.Second, dns.RcodeNameError, false},
	} {
		now = now.Add(step.wait)
		if reply := ask(step.client, step.transport); reply.Rcode != step.rcode || reply.Truncated != step.truncated {
			t.Errorf("%+v: got %s, truncated %v", step, dns.RcodeToString[reply.Rcode], reply.Truncated)
		}
	}
	if limited[UDP] != 2 || limited[TCP] != 1 {
		t.Errorf("counted %v", limited)
	}
}

// The limiter tracks at most maxLimitedClients addresses, and resets its counts every second.
func TestLimiterIsBounded(t *testing.T) {
	var l limiter
	at := func(i uint32) netip.Addr {
		return netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, i)))
	}
	for i := range uint32(2 * maxLimitedClients) {
		if got, want := l.allows(at(i), UDP, 1, 1), i < maxLimitedClients; got != want {
			t.Fatalf("client %d: got %v", i, got)
		}
	}
	if n := len(l.counts[UDP]); n != maxLimitedClients {
		t.Errorf("%d clients are remembered", n)
	}
	if !l.allows(at(1), TCP, 1, 1) || !l.allows(at(2*maxLimitedClients), UDP, 1, 2) {
		t.Error("neither TCP nor the next second lets a client in")
	}
}
