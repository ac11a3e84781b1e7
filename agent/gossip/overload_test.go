package gossip

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

var poolSize = flag.Int("members", 12, "pool size of TestVirtualPool")

// TestVirtualPool logs convergence times and traffic with default timing; see make scale.
func TestVirtualPool(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := *poolSize
		v, hosts := newVirtualPool(t, n)
		t.Log("last join known to all after", untilLive(t, n, hosts...))
		traffic := func(over time.Duration) int {
			before := v.Traffic().Bytes
			time.Sleep(over)
			return (v.Traffic().Bytes - before) / n / int(over.Seconds())
		}
		t.Log("bytes/s per member after the joins:", traffic(5*time.Second))
		time.Sleep(time.Duration(n) * 250 * time.Millisecond) // each member passes on every join
		t.Log("bytes/s per member later:", traffic(30*time.Second))

		for _, h := range hosts {
			tags := maps.Clone(h.Self().Tags)
			tags[UnsyncedTag] = "1"
			if err := h.SetTags(tags); err != nil {
				t.Fatal(err)
			}
		}
		changed := time.Now()
		t.Log("bytes/s per member after all have changed a tag:", traffic(time.Second))
		for slices.ContainsFunc(hosts[0].Members(), func(m Member) bool { return m.Tags[UnsyncedTag] == "" }) {
			time.Sleep(100 * time.Millisecond)
			if time.Since(changed) > time.Hour {
				t.Fatal("the server lacks new tags")
			}
		}
		t.Log("all new tags known to the server after", time.Since(changed))
		time.Sleep(time.Duration(n) * 250 * time.Millisecond)

		for _, lost := range []int{1, n / 10} {
			rest, failures := hosts[:n-lost], hosts[0].Metrics().Failed
			for _, h := range hosts[n-lost:] {
				v.Isolate(h.self.name)
			}
			t.Log(lost, "unreachable hosts known to all after", untilLive(t, len(rest), rest...))
			if got := int(hosts[0].Metrics().Failed - failures); lost == 1 && failures == 0 && got != 1 {
				t.Errorf("%d members failed, want 1", got)
			}
			for _, h := range hosts[n-lost:] {
				v.Reconnect(h.self.name)
			}
			t.Log("their return known to the server after", untilLive(t, n, hosts[0]))
			t.Log("and to all after another", untilLive(t, n, hosts...))
			time.Sleep(20 * time.Second)
			t.Log("false failures at the server:", int(hosts[0].Metrics().Failed-failures)-lost)
		}
	})
}

func TestStarvation(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		delay        time.Duration
		busy, active bool
	}{{time.Millisecond, false, false}, {busyDelay, true, false}, {20 * time.Second, true, true}} {
		synctest.Test(t, func(t *testing.T) {
			s := starvation{interval: time.Second, due: time.Now()}
			time.Sleep(c.delay)
			overdue := s.active()
			s.tick(time.Now(), time.Time{})
			if overdue != c.active || s.active() != c.active || s.busy() != c.busy {
				t.Errorf("%+v: active before the tick %t, after it %t, busy %t", c, overdue, s.active(), s.busy())
			}
			if time.Sleep(s.extension()); s.active() || s.busy() {
				t.Errorf("%+v: the state does not expire", c)
			}
		})
	}
}

func (h *host) starve() {
	s := h.transport.starvation
	s.mu.Lock()
	defer s.mu.Unlock()
	s.busyUntil, s.starvedUntil = time.Now().Add(time.Hour), time.Now().Add(time.Hour)
}

func rareExchanges(cfg *Config) {
	cfg.Timing.PushPullInterval, cfg.Timing.ReconnectInterval = time.Hour, time.Hour
}

func TestStarvedMemberWaitsLonger(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		starved bool
		pause   time.Duration
		fails   bool
	}{{false, 9 * time.Second, true}, {true, 9 * time.Second, false}, {true, 30 * time.Second, true}} {
		synctest.Test(t, func(t *testing.T) {
			_, hosts := newVirtualPool(t, 2, rareExchanges)
			time.Sleep(30 * time.Second)
			if c.starved {
				hosts[0].starve()
			}
			hosts[1].sockets.Pause(c.pause)
			time.Sleep(c.pause)
			if failed := hosts[0].Metrics().Failed > 0; failed != c.fails {
				t.Errorf("%+v: failed = %t", c, failed)
			}
		})
	}
}

func TestServerRechecksFailedMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v, hosts := newVirtualPool(t, 2, rareExchanges)
		time.Sleep(30 * time.Second)
		v.Isolate(hosts[1].self.name)
		untilLive(t, 1, hosts...)
		time.Sleep(30 * time.Second)
		v.Reconnect(hosts[1].self.name)
		if took := untilLive(t, 2, hosts...); took > 5*time.Second {
			t.Errorf("the member returned after %s", took)
		}
	})
}

// pad adds n fake members to the table, without telling memberlist.
func (h *host) pad(n int) {
	h.table.mu.Lock()
	defer h.table.mu.Unlock()
	for i := range n {
		h.table.add(&record{name: fmt.Sprint("pad-", i), id: fmt.Sprint(i), addr: h.Addr().Addr(), port: 1, listedAlive: true, status: Alive})
	}
	h.table.markChanged()
}

func TestBusyMemberGossipsSlowly(t *testing.T) {
	t.Parallel()
	for _, key := range [][]byte{nil, bytes.Repeat([]byte{1}, 32)} {
		synctest.Test(t, func(t *testing.T) {
			v, hosts := newVirtualPool(t, 4, rareExchanges, func(cfg *Config) { cfg.Key, cfg.VerifyIncoming, cfg.VerifyOutgoing = key, true, true })
			time.Sleep(30 * time.Second)
			h := hosts[1]
			h.pad(smallPool)
			for range 200 {
				h.queue.QueueBroadcast(broadcast{make([]byte, 300)})
			}
			traffic := func() int {
				before := v.Traffic().Bytes
				time.Sleep(10 * time.Second)
				return v.Traffic().Bytes - before
			}
			normal := traffic()
			h.starve()
			if busy := traffic(); busy > normal/2 {
				t.Errorf("key %x: %d bytes while busy, %d before", key, busy, normal)
			}
			began := time.Now()
			for range 2 { // a pause after the first ack would delay the second
				if !hosts[0].ping(h.self.name, h.Addr()) || time.Since(began) > 0 {
					t.Errorf("key %x: acks are delayed", key)
				}
			}
		})
	}
}

func TestDirectNotificationsAreLimited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v, hosts := newVirtualPool(t, 1)
		hosts[0].pad(300)
		m := message{kind: kindAlive, time: 1, name: "crashed"}
		for range 100 {
			hosts[0].sendToAll(m)
		}
		if packets := v.Traffic().Bytes / (1 + len(m.encode())); packets < 300 || packets > directBurst {
			t.Errorf("sent %d packets", packets)
		}
	})
}

func TestRejoinSkipsKnownMembers(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		const n = parallelJoins + 4
		v, hosts := newVirtualPool(t, n, rareExchanges)
		saved := func(cfg *Config) { cfg.SnapshotPath = filepath.Join(dir, "snapshot") }
		h := v.open(n, rareExchanges, saved)
		if _, err := h.Join(t.Context(), []string{hosts[0].Addr().String()}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(30 * time.Second)
		_ = h.Close()
		before := v.Traffic().Dials
		h = v.open(n+1, rareExchanges, saved)
		synctest.Wait()
		// Subtract n dials, because the search pings each of the n members before it exchanges
		// state with any.
		if got := v.Traffic().Dials - before - n; got > 2 || h.Live() <= n {
			t.Errorf("%d state exchanges found %d members", got, h.Live())
		}
	})
}

func TestLargePoolSavesLessOften(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "snapshot")
	synctest.Test(t, func(t *testing.T) {
		_, hosts := newVirtualPool(t, 1, func(cfg *Config) { cfg.SnapshotPath = path })
		for _, step := range []struct{ members, seconds, saved int }{{100, 2, 100}, {101, 30, 100}, {102, 31, 102}} {
			hosts[0].pad(step.members)
			time.Sleep(time.Duration(step.seconds) * time.Second)
			if s, err := readSnapshot(path); err != nil || len(s.Members) != step.saved {
				t.Fatalf("%+v: wrong snapshot, error %v", step, err)
			}
		}
	})
}

func TestIndexesFollowTheRecords(t *testing.T) {
	s := newStory(t)
	s.alive("s1", 7, RoleClient, 2)      // another node takes the name
	s.alive("Renamed", 3, RoleServer, 2) // the client returns as a server
	s.died("s2", s.now)
	if len(s.byID) != 4 || len(s.byName) != 4 || len(s.servers) != 3 || s.live.Load() != 3 {
		t.Errorf("IDs %v, names %v, servers %v, %d live", s.byID, s.byName, s.servers, s.live.Load())
	}
	for name, r := range s.records {
		if want := []*record{r}; !slices.Equal(s.byID[r.id], want) || !slices.Equal(s.byName[foldName(name)], want) || r.isServer() != (s.servers[name] == r) {
			t.Errorf("%s is not indexed correctly", name)
		}
	}
}
