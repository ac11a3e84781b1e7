package gossip

import (
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// lossySockets drops all packets to one address.
type lossySockets struct {
	memorySockets
	deaf netip.Addr
}

func (s lossySockets) Packet(from, to netip.AddrPort) []time.Duration {
	if to.Addr() == s.deaf {
		return nil
	}
	return s.memorySockets.Packet(from, to)
}

// An agent with a new address must contact the first server directly, because that server receives
// no gossip and periodic state exchanges are disabled.
func TestMovedAgentReachesAServerThatMissedTheGossip(t *testing.T) {
	t.Parallel()
	for name, role := range map[string]func(*Config){"server": server, "client agent": func(*Config) {}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				lossy := func(cfg *Config) {
					cfg.Timing.PushPullInterval = 10000 * time.Hour
					cfg.Filter = lossySockets{cfg.Filter.(memorySockets), netip.MustParseAddr("10.1.0.0")}
				}
				v, hosts := newVirtualPool(t, 12, lossy)
				for address := 20; address < 24; address++ { // one move could succeed by chance
					moved := v.open(address, lossy, role, func(cfg *Config) { cfg.Self.Name, cfg.Self.ID = "moved", nodeID(99) })
					if _, err := moved.Join(t.Context(), []string{hosts[0].Addr().String()}); err != nil {
						t.Fatal(err)
					}
					time.Sleep(2 * time.Minute) // the first server must find the old address dead by its own probes
					members := hosts[0].Members()
					if !slices.ContainsFunc(members, func(m Member) bool { return m.Status == Alive && m.AddrPort() == moved.Addr() }) {
						t.Fatalf("the first server does not know the address %s: %+v", moved.Addr(), members)
					}
					_ = moved.Close()
				}
			})
		})
	}
}

// countingSockets counts the streams that a pool opens.
type countingSockets struct {
	memorySockets
	streams *atomic.Int32
}

func (s countingSockets) Stream(_, _ netip.AddrPort) error {
	s.streams.Add(1)
	return nil
}

func TestOnlyServersVisitTheServersOfALargePool(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		members int
		role    func(*Config)
		visits  bool
	}{
		"client agent in a small pool": {smallPool, func(*Config) {}, true},
		"client agent in a large pool": {smallPool + 1, func(*Config) {}, false},
		"server in a large pool":       {smallPool + 1, server, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var streams atomic.Int32
				v, hosts := newVirtualPool(t, c.members-1)
				moved := v.open(99, c.role, func(cfg *Config) {
					cfg.Filter = countingSockets{cfg.Filter.(memorySockets), &streams}
				})
				if _, err := moved.Join(t.Context(), []string{hosts[0].Addr().String()}); err != nil {
					t.Fatal(err)
				}
				untilLive(t, c.members, moved)
				synctest.Wait()
				before := streams.Load()
				moved.table.mu.Lock()
				moved.rejoiner.visitServers()
				moved.table.mu.Unlock()
				synctest.Wait()
				if visits := streams.Load() > before; visits != c.visits {
					t.Errorf("the agent visits the server: %t, want %t", visits, c.visits)
				}
			})
		})
	}
}
