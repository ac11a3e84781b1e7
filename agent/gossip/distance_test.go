package gossip

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
)

func (v virtualPool) setRoundTrip(d time.Duration) {
	v.Change(func(c *memnet.Conditions) { c.Delay = d / 2 })
}

// timedReach returns whether from reaches the member to, and how long that takes to find out.
func timedReach(t *testing.T, from, to *host) (bool, time.Duration) {
	began := time.Now()
	return len(from.Reach(t.Context(), []string{to.self.name})) == 1, time.Since(began)
}

// All sleeps in this file use virtual time.

func TestReachAllowsForDistance(t *testing.T) {
	t.Parallel()
	for roundTrip, silenceTakes := range map[time.Duration]time.Duration{
		0:                       250 * time.Millisecond,
		50 * time.Millisecond:   250 * time.Millisecond,
		300 * time.Millisecond:  500 * time.Millisecond,
		600 * time.Millisecond:  1625 * time.Millisecond,
		1200 * time.Millisecond: 3125 * time.Millisecond,
	} {
		synctest.Test(t, func(t *testing.T) {
			v, hosts := newVirtualPool(t, 1)
			v.setRoundTrip(roundTrip)
			// memberlist probes one member per second, and so has not measured most of these yet.
			for i := 1; i <= 20; i++ {
				hosts = append(hosts, v.open(i))
				go hosts[i].Join(t.Context(), []string{hosts[0].Addr().String()})
			}
			untilLive(t, len(hosts), hosts[0])
			time.Sleep(4 * time.Second)
			var names []string
			for _, h := range hosts[1:] {
				names = append(names, h.self.name)
			}
			if reached := hosts[0].Reach(t.Context(), names); len(reached) != len(names) {
				t.Errorf("at %v, only %d of %d members were reached", roundTrip, len(reached), len(names))
			}
			v.Isolate(hosts[1].self.name)
			if reached, took := timedReach(t, hosts[0], hosts[1]); reached || took != silenceTakes {
				t.Errorf("at %v, a silent member gave %t after %v, want %v", roundTrip, reached, took, silenceTakes)
			}
		})
	}
}

func TestDistanceFollowsTheLink(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v, hosts := newVirtualPool(t, 2)
		time.Sleep(time.Minute)
		for _, roundTrip := range []time.Duration{1200 * time.Millisecond, 0} {
			v.setRoundTrip(roundTrip)
			time.Sleep(10 * time.Second)
			for i, h := range hosts { // the second host is a client agent
				other := hosts[1-i]
				if got := h.roundTrip(other.Addr()); got != roundTrip || !h.ping(other.self.name, other.Addr()) {
					t.Errorf("%s has measured %v, want %v and a response", h.self.name, got, roundTrip)
				}
			}
		}
	})
}

func TestLateResponseLetsTheNextPingSucceed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v, hosts := newVirtualPool(t, 1)
		v.setRoundTrip(time.Second)
		stranger := v.open(1) // not a member, like a clone that was refused
		first := hosts[0].ping(stranger.self.name, stranger.Addr())
		time.Sleep(searchTimeout)
		if second := hosts[0].ping(stranger.self.name, stranger.Addr()); first || !second || hosts[0].ping("other", stranger.Addr()) {
			t.Errorf("the pings gave %t and %t, or another name responded", first, second)
		}
	})
}

func TestLocateFindsAFarAgentAtItsNewAddress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v, hosts := newVirtualPool(t, 2)
		v.setRoundTrip(time.Second)
		time.Sleep(10 * time.Second)
		members := hosts[0].Members()
		before := members[slices.IndexFunc(members, func(m Member) bool { return m.Name == "node-1" })]
		if got := hosts[0].Locate(&before, netip.MustParseAddr("10.1.0.2")); got != AtListedAddress {
			t.Errorf("before the move: got %d", got)
		}
		v.Isolate("node-1")
		moved := v.open(3, func(c *Config) { c.Self.Name = "node-1" })
		if got := hosts[0].Locate(&before, moved.Addr().Addr()); got != AtOtherAddress {
			t.Errorf("after the move: got %d", got)
		}
	})
}

func TestPathCallsDistanceLatency(t *testing.T) {
	t.Parallel()
	for roundTrip, want := range map[time.Duration]PathFault{0: PathWorks, 600 * time.Millisecond: PathSlow, 1200 * time.Millisecond: PathSlow} {
		synctest.Test(t, func(t *testing.T) {
			v, hosts := newVirtualPool(t, 2)
			v.setRoundTrip(roundTrip)
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			if got := hosts[0].TestPath(ctx, &Member{Name: "node-1", Addr: hosts[1].Addr().Addr(), Port: 8301}); got != want {
				t.Errorf("at %v: got %q, want %q", roundTrip, got, want)
			}
		})
	}
}

// A member that responds after a long outage gets time to rejoin, but not forever.
func TestRejoinTimeBeginsWithTheFirstResponse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v, hosts := newVirtualPool(t, 1)
		// This member responds to pings, but cannot rejoin. The server's list says that it failed an hour ago.
		server, member := hosts[0], v.open(1, func(c *Config) { c.Datacenter = "dc2" })
		server.table.mu.Lock()
		server.table.records["node-1"] = &record{name: "node-1", addr: member.Addr().Addr(), port: 8301, status: Failed, since: time.Now().Add(-time.Hour)}
		server.table.mu.Unlock()
		for _, step := range []struct {
			after   time.Duration
			reached bool
		}{{0, true}, {rejoinTime - time.Second, true}, {time.Second, false}} {
			time.Sleep(step.after)
			if reached, _ := timedReach(t, server, member); reached != step.reached {
				t.Errorf("after another %v: got %t", step.after, reached)
			}
		}
	})
}

// measuringSockets records the size of the largest packet that a pool sends.
type measuringSockets struct {
	memorySockets
	largest *atomic.Int64
}

type measuringConn struct {
	PacketConn
	largest *atomic.Int64
}

func (s measuringSockets) Bind(at netip.AddrPort) (net.Listener, PacketConn, error) {
	l, conn, err := s.memorySockets.Bind(at)
	return l, measuringConn{conn, s.largest}, err
}

func (c measuringConn) WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error) {
	for old := c.largest.Load(); int64(len(b)) > old && !c.largest.CompareAndSwap(old, int64(len(b))); {
		old = c.largest.Load()
	}
	return c.PacketConn.WriteToUDPAddrPort(b, to)
}

func TestPacketsFitIntoATunnel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var largest, received atomic.Int64
		_, hosts := newVirtualPool(t, 4, func(c *Config) {
			c.Filter = measuringSockets{c.Filter.(memorySockets), &largest}
			c.Key, c.VerifyIncoming, c.VerifyOutgoing = make([]byte, 32), true, true
			c.Self.Name += strings.Repeat("x", 140)
			c.Event = func(byte, uint64, []byte) { received.Add(1) }
		})
		untilLive(t, len(hosts), hosts...)
		for i := range 150 {
			if err := hosts[0].Broadcast(1, fmt.Appendf(make([]byte, i*3), "%d", i)); err != nil {
				t.Fatal(err)
			}
		}
		_ = hosts[0].Broadcast(1, make([]byte, MaxEvent-2)) // about maxGossiped with the sender's name
		time.Sleep(time.Minute)
		const headers = 40 + 8
		if size := largest.Load() + headers; size > 1280 || size < 1250 || received.Load() != 4*151 || hosts[0].queue.NumQueued() > 0 {
			t.Errorf("the largest packet had %d bytes, %d events arrived, and %d are queued", size, received.Load(), hosts[0].queue.NumQueued())
		}
	})
}

func TestEventThatFitsInNoPacketIsSentDirectly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var received atomic.Int64
		_, hosts := newVirtualPool(t, 4, func(c *Config) {
			c.Self.Name += strings.Repeat("x", maxName-len(c.Self.Name))
			c.Event = func(byte, uint64, []byte) { received.Add(1) }
		})
		untilLive(t, len(hosts), hosts...)
		hosts[1].direct.AllowN(time.Now(), directBurst) // a gossiped event would now go directly only to servers
		err := hosts[1].Broadcast(1, make([]byte, MaxEvent))
		time.Sleep(time.Minute)
		if err != nil || received.Load() != 4 || slices.ContainsFunc(hosts, func(h *host) bool { return h.queue.NumQueued() > 0 }) {
			t.Errorf("the event reached %d members, or is still queued: %v", received.Load(), err)
		}
	})
}
