package gossip

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"
)

func startsUnsynced(cfg *Config) { cfg.Self.Tags[UnsyncedTag] = "1" }

// setUnsynced adds or removes the host's [UnsyncedTag].
func (h *host) setUnsynced(t *testing.T, unsynced bool) {
	t.Helper()
	tags := maps.Clone(h.Self().Tags)
	delete(tags, UnsyncedTag)
	if unsynced {
		tags[UnsyncedTag] = "1"
	}
	if err := h.SetTags(tags); err != nil {
		t.Fatal(err)
	}
}

// listsUnsynced reports whether the host lists another host with [UnsyncedTag].
func (h *host) listsUnsynced(other *host) bool {
	for _, m := range h.Members() {
		if m.Name == other.self.name {
			return m.Tags[UnsyncedTag] != ""
		}
	}
	return false
}

func TestServerFindsOutThatTheTagIsGone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v, hosts := newVirtualPool(t, 2, rareExchanges, startsUnsynced)
		server, client := hosts[0], hosts[1]
		time.Sleep(time.Minute) // the state exchanges that follow a join have ended
		// Cut only the client's outgoing traffic. It still receives packets, so it notices no
		// outage and does not announce its tags again.
		v.Cut(client.self.name, server.self.name)
		client.setUnsynced(t, false)
		for range 19 {
			go server.ping(client.self.name, client.Addr())
			time.Sleep(100 * time.Millisecond)
		}
		if !server.listsUnsynced(client) {
			t.Fatal("the gossip was not lost")
		}
		v.Heal()
		time.Sleep(2 * time.Second)
		if server.listsUnsynced(client) {
			t.Error("the server still lists the tag")
		}
	})
}

func TestExchangesWithUnsyncedMembersAreLimited(t *testing.T) {
	t.Parallel()
	const period = 10 * time.Second
	for _, tc := range []struct {
		name     string
		unsynced bool
		after    time.Duration
		want     int
	}{
		{"members without the tag", false, time.Minute, 0},
		{"members that joined recently", true, time.Minute, 10},
		{"members that never sync", true, recheckFor, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			v, _ := newVirtualPool(t, 5, rareExchanges, func(cfg *Config) {
				if tc.unsynced {
					startsUnsynced(cfg)
				}
			})
			time.Sleep(tc.after)
			before := v.Traffic().Dials
			time.Sleep(period)
			if got := v.Traffic().Dials - before; got != tc.want {
				t.Errorf("%s: %d state exchanges in %s, want %d", tc.name, got, period, tc.want)
			}
		})
	}
}

func TestSuccessorOfAnUnsyncedMemberIsNotPulledIn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v, hosts := newVirtualPool(t, 2, rareExchanges, startsUnsynced)
		time.Sleep(time.Minute)
		_ = hosts[1].Close()
		successor := v.open(2, rareExchanges, func(cfg *Config) {
			cfg.Bind, cfg.Filter = hosts[1].Addr(), memorySockets{hosts[1].sockets}
		})
		time.Sleep(3 * time.Second)
		if got := len(successor.Members()); got != 1 {
			t.Errorf("the agent at the member's address has %d members, want only itself", got)
		}
	})
}

// The suspicion timeout is 8 seconds here, as in a pool of 100. The two cuts are shorter, so the
// member stays alive if it refutes the suspicion between them.
func TestTagDuringACutDoesNotPreventARefutation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v, hosts := newVirtualPool(t, 2, rareExchanges, func(cfg *Config) { cfg.Timing.SuspicionMult = 8 })
		server, client := hosts[0], hosts[1]
		time.Sleep(recheckFor) // the server no longer exchanges state because of the tag
		v.Isolate(client.self.name)
		client.setUnsynced(t, true)
		time.Sleep(3 * time.Second)
		v.Reconnect(client.self.name)
		time.Sleep(4500 * time.Millisecond)
		if !server.listsUnsynced(client) {
			t.Error("the server has not learned the tag after the first cut")
		}
		v.Isolate(client.self.name)
		time.Sleep(3500 * time.Millisecond)
		if server.Metrics().Failed > 0 {
			t.Error("the member has failed")
		}
	})
}

func TestAnnouncementIsRepeatedOnlyAfterASilence(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name       string
		tagChanged bool
		silence    time.Duration
		want       bool
	}{
		{"a change during a silence", true, 2 * time.Second, true},
		{"a change on a working link", true, time.Second, false},
		{"a silence without a change", false, 2 * time.Second, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			_, hosts := newVirtualPool(t, 1)
			h := hosts[0]
			h.packetArrived(time.Now())
			h.setUnsynced(t, tc.tagChanged)
			time.Sleep(tc.silence)
			// Add a marker tag without publishing it. The marker then appears in the member list
			// only if the pool announces its tags again.
			marked, err := h.self.buildMeta(map[string]string{"marker": "1"})
			if err != nil {
				t.Fatal(err)
			}
			h.self.published.Store(marked)
			h.packetArrived(time.Now())
			synctest.Wait()
			if got := h.Self().Tags["marker"] != ""; got != tc.want {
				t.Errorf("%s: announced = %t, want %t", tc.name, got, tc.want)
			}
		})
	}
}
