package local

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/local/localtest"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// lose deletes everything in the catalog, as if a new cluster had replaced it.
func (f *fakeCatalog) lose() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.node = nil
	clear(f.services)
	clear(f.checks)
}

// An agent that moves to another cluster promptly writes all its registrations there. It must not
// log that another writer has removed them.
func TestMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log safeLog
		var home atomic.Value
		home.Store("a")
		cat := newFakeCatalog()
		r := open(t, Config{
			Logger: log.logger(), Pool: localtest.Agent{Members: 3}, Cluster: clusterIn{id: &home},
			CheckUpdateInterval: 5 * time.Minute,
		})
		add(t, r, web("web-1", ttl("a")))
		add(t, r, web("web-2"))
		stop := running(r, cat)
		defer stop()
		synctest.Wait()
		expect(t, "at the start", cat.wrote(), "+node +web-1,a=critical +web-2")

		cat.lose()
		home.Store("b")
		r.Moved()
		r.ServersUp() // must not postpone the sync
		time.Sleep(100 * time.Millisecond)
		synctest.Wait()
		expect(t, "in a new cluster", cat.wrote(), "+node +web-1,a=critical +web-2")
		expect(t, "said", log.take(), "")

		// The agent's servers are gone, and new servers respond before the agent knows their
		// cluster ID. The agent must not write to them yet.
		cat.lose()
		home.Store("")
		if err := r.UpdateTTL(t.Context(), authorizer, "a", health.Passing, "fine"); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		expect(t, "between two clusters", cat.wrote(), "")
		if text := log.take(); !strings.Contains(text, errClusterUnknown.Error()) || strings.Contains(text, logTakenAway) {
			t.Errorf("it said %q", text)
		}
		home.Store("c")
		if err := r.UpdateTTL(t.Context(), authorizer, "a", health.Warning, "so so"); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		expect(t, "a change before it is told", cat.wrote(), "+node +web-1,a=warning +web-2")
		r.Moved()
		time.Sleep(100 * time.Millisecond)
		synctest.Wait()
		expect(t, "once it is told", cat.wrote()+log.take(), "")

		// The agent moves to a cluster that has no leader yet. It must sync soon after there is
		// one.
		cat.lose()
		cat.setDown(&mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"})
		home.Store("d")
		r.Moved()
		time.Sleep(10 * time.Second)
		cat.setDown(nil)
		time.Sleep(2 * StartRetryInterval)
		expect(t, "once there is a leader", cat.wrote(), "+node +web-1,a=warning +web-2")
	})
}

// When thousands of agents move to another cluster, their syncs are spread out, but over no more
// time than after an outage of the servers.
func TestHerdMoves(t *testing.T) {
	const members, agents = 8192, 200
	synctest.Test(t, func(t *testing.T) {
		early, late := 0, 0
		limit := min(members*MoveStagger, time.Duration(scale(members))*ServerUpStagger)
		for range agents {
			r := open(t, Config{Pool: localtest.Agent{Members: members}})
			switch d := newSchedule(r.cfg.Pool).spreadMove(); {
			case d >= limit:
				t.Errorf("it waits %s, and may wait %s", d, limit)
			case d < limit/2:
				early++
			default:
				late++
			}
		}
		if early < agents/5 || late < agents/5 {
			t.Errorf("%d come in the first half of the time, %d in the second", early, late)
		}
	})
}

// A catalog that has lost an instance rejects the updates of its checks. That triggers one full
// sync, not an endless series.
func TestRefusedCheckOfLostInstance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cat := newFakeCatalog()
		r := open(t, Config{})
		add(t, r, web("web-1", ttl("a")))
		add(t, r, web("web-2"))
		stop := running(r, cat)
		defer stop()
		time.Sleep(RetryInterval)
		cat.wrote()
		cat.lose()
		if err := r.UpdateTTL(t.Context(), authorizer, "a", health.Passing, "fine"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Millisecond)
		synctest.Wait()
		if got := cat.wrote(); !strings.HasSuffix(got, "+web-1,a=passing +web-2") {
			t.Errorf("the catalog was written %q", got)
		}

		cat.setFault(func(c *health.Register) error {
			for _, check := range c.Checks {
				if check.ID == "a" {
					return &mvcc.Error{Code: mvcc.Invalid, Text: "no"}
				}
			}
			return nil
		})
		before := len(cat.reads)
		const flaps = 60
		for i := range flaps {
			if err := r.UpdateTTL(t.Context(), authorizer, "a", []health.Status{health.Warning, health.Passing}[i%2], ""); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		synctest.Wait()
		if n := len(cat.reads) - before; n > int(flaps*time.Second/RetryInterval)+1 || n < 2 {
			t.Errorf("a check that is refused each second has the catalog read %d times a minute", n)
		}
	})
}

// ServersUp must not postpone a full sync that is already scheduled earlier.
func TestServersUpPutsNothingOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const members = 1 << 14
		longest := time.Duration(1+scale(members)) * StartRetryInterval
		for range 20 {
			cat := newFakeCatalog()
			cat.down = errors.New("connection refused")
			r := open(t, Config{Pool: localtest.Agent{Members: members}})
			stop := running(r, cat)
			synctest.Wait()
			for began := time.Now(); len(cat.reads) < 2 && time.Since(began) <= longest; {
				r.ServersUp()
				time.Sleep(100 * time.Millisecond)
				synctest.Wait()
			}
			if len(cat.reads) < 2 {
				t.Errorf("what was due within %s was put off", longest)
			}
			stop()
		}
	})
}

// After Replaced, the agent soon writes the entries that the catalog lacks. Frequent calls must not
// cause a full sync for each.
func TestReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cat := newFakeCatalog()
		r := open(t, Config{Pool: localtest.Agent{Members: 3}, CheckUpdateInterval: 5 * time.Minute})
		add(t, r, web("web-1", ttl("a")))
		stop := running(r, cat)
		defer stop()
		synctest.Wait()
		expect(t, "at the start", cat.wrote(), "+node +web-1,a=critical")
		for range 3 {
			cat.lose()
			r.Replaced()
			time.Sleep(ReplacedInterval + 3*MoveStagger)
			synctest.Wait()
			expect(t, "when it was replaced", cat.wrote(), "+node +web-1,a=critical")
		}
		// Right after a full sync, Replaced must wait for ReplacedInterval, and several calls must
		// cause only one sync.
		cat.lose()
		for range 10 {
			r.Replaced()
			synctest.Wait()
		}
		time.Sleep(ReplacedInterval / 2)
		synctest.Wait()
		expect(t, "too soon", cat.wrote(), "")
		time.Sleep(ReplacedInterval)
		synctest.Wait()
		expect(t, "then", cat.wrote(), "+node +web-1,a=critical")
	})
}

// After all servers have lost power, they can respond again before gossip has confirmed their
// cluster ID. The sync must resume once the ID turns out to be the same.
func TestSyncResumesWhenTheSameClusterReturns(t *testing.T) {
	for _, outage := range []error{nil, errNoLeader} {
		synctest.Test(t, func(t *testing.T) {
			var home atomic.Value
			home.Store("a")
			cat := newFakeCatalog()
			r := open(t, Config{Cluster: clusterIn{id: &home}})
			add(t, r, web("web-1", ttl("a")))
			defer running(r, cat)()
			synctest.Wait()
			cat.wrote()

			home.Store("")
			cat.setDown(outage)
			if err := r.UpdateTTL(t.Context(), authorizer, "a", health.Warning, ""); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			home.Store("a")
			cat.setDown(nil)
			time.Sleep(2 * pushRetry)
			synctest.Wait()
			expect(t, fmt.Sprint("the change after the error ", outage), cat.wrote(), "+a=warning")
		})
	}
}
