package gossip

import (
	"net/netip"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// An agent that listens on all addresses restarts, and advertises another one of them.
func TestFormerAddressThatStillLeadsToTheAgent(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs several loopback addresses")
	}
	t.Parallel()
	advertise := func(address string, port uint16) func(*Config) {
		return func(cfg *Config) {
			cfg.Bind, cfg.Self.Addr = netip.AddrPortFrom(netip.IPv4Unspecified(), port), netip.MustParseAddr(address)
		}
	}
	s, before := open(t, 0, server), open(t, 1, advertise("127.0.0.21", 0))
	before.join(s)
	s.waitAll(maxWait, Alive, before)
	before.kill()
	after := open(t, 1, advertise("127.0.0.31", before.Addr().Port()))
	after.join(s)
	s.wait(maxWait, "the new address", func() bool {
		m, _ := s.find(after.name)
		return m.Status == Alive && m.AddrPort() == after.Addr()
	})
	after.wait(maxWait, "the admission", func() bool { return after.Refused() == nil })
	if after.SharesID() {
		t.Error("the agent took itself for a clone")
	}
}

// A clone can reach itself at the address of its original, which keeps responding to the others.
func TestSilenceEndsUnlessTheAddressIsSuspected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, hosts := newVirtualPool(t, 1)
		p := hosts[0]
		keep := func(suspected bool) bool {
			p.table.mu.Lock()
			defer p.table.mu.Unlock()
			return p.silence.keep(suspected)
		}
		expect := func(when string, kept, wantKept, silent bool, refusal error) {
			t.Helper()
			if kept != wantKept || p.silence.active.Load() != silent || p.Refused() != refusal {
				t.Errorf("%s: kept %t, silent %t, refusal %v", when, kept, p.silence.active.Load(), p.Refused())
			}
		}
		expect("at first", keep(false), true, true, ErrNotYet)
		expect("once the address is suspected", keep(true), true, false, ErrNotYet)
		time.Sleep(time.Hour)
		expect("for a member that has missed the suspicion", keep(false), true, true, ErrNotYet)
		time.Sleep(silenceLimit * p.timing.ProbeInterval)
		expect("without a suspicion", keep(false), false, false, nil)
	})
}

// The only other member is frozen, so the clone's next exchange hangs.
func TestCloneWaitsWhileItsExchangeHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v, hosts := newVirtualPool(t, 2)
		clone := hosts[1]
		untilLive(t, 2, hosts...)
		v.Isolate("node-0")
		clone.table.mu.Lock()
		clone.silence.keep(false)
		clone.rejoiner.reassertSoon()
		clone.table.mu.Unlock()
		time.Sleep((silenceStep + 1) * clone.timing.ProbeInterval)
		if err := clone.Refused(); err != ErrNotYet {
			t.Errorf("while the exchange hangs: %v", err)
		}
		v.Reconnect("node-0")
		time.Sleep(time.Minute)
		if err := clone.Refused(); err != nil {
			t.Errorf("after an exchange without the former address: %v", err)
		}
	})
}

func TestLocate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, hosts := newVirtualPool(t, 3)
		members := hosts[0].Members()
		listed := members[slices.IndexFunc(members, func(m Member) bool { return m.AddrPort() == hosts[1].Addr() })]
		running, unused := listed.Addr, netip.MustParseAddr("10.1.0.99")
		for _, c := range []struct {
			listed, other netip.Addr
			want          Location
		}{
			{running, unused, AtListedAddress},
			{unused, running, AtOtherAddress},
			{unused, unused.Next(), Nowhere},
			{unused, hosts[2].Addr().Addr(), Nowhere}, // another agent has that address
		} {
			listed.Addr = c.listed
			if got := hosts[0].Locate(&listed, c.other); got != c.want {
				t.Errorf("listed at %v, and perhaps at %v: got %d, want %d", c.listed, c.other, got, c.want)
			}
		}
	})
}
