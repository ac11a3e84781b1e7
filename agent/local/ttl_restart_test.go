package local

import (
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestRestartKeepsTheDeadlineOfATTL(t *testing.T) {
	for _, c := range []struct {
		ttl, age       time.Duration
		registersAgain bool
		lasts          time.Duration // after the restart
	}{
		{ttl: 10 * time.Minute, age: 4 * time.Minute, lasts: 6 * time.Minute},
		{ttl: 70 * time.Second, age: 60 * time.Second, lasts: 30 * time.Second},
		{ttl: 24 * time.Second, age: 15 * time.Second, lasts: 24 * time.Second},
		{ttl: 10 * time.Minute, age: 4 * time.Minute, registersAgain: true, lasts: 10 * time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			h, worker := newHost(t), web("worker", check.Definition{ID: "c", TTL: c.ttl})
			r := h.start(t, "1")
			add(t, r, worker)
			update(t, r, "c", health.Passing, "")
			settle(c.age)
			if r = h.start(t, "1"); c.registersAgain {
				add(t, r, worker)
			}
			settle(c.lasts - time.Second)
			expect(t, fmt.Sprintf("%+v, before the deadline", c), h.listed(t), "c=passing")
			settle(3 * time.Second)
			expect(t, fmt.Sprintf("%+v, after the deadline", c), h.listed(t), "c=critical")
		})
	}
}

func TestTTLFailureThatTheDiskMissedSurvivesARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t)
		r := h.start(t, "1")
		add(t, r, web("worker", ttl("c")))
		update(t, r, "c", health.Passing, "")
		path := r.store.path(stateFolder, "c")
		passing, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		update(t, r, "c", health.Critical, "broken")
		h.stop()
		if err := os.WriteFile(path, passing, 0o600); err != nil {
			t.Fatal(err)
		}
		r = h.start(t, "1")
		expect(t, "after a restart", said(r, "c")+h.catalog.wrote(), "critical: broken")

		h.stop()
		h.catalog.lose()
		r = h.start(t, "1")
		expect(t, "after a restart with a leave", h.listed(t), "c=critical")
		update(t, r, "c", health.Passing, "")
		expect(t, "after the next report", h.listed(t), "c=passing")
	})
}

// The servers have a failure, and are down when the next report arrives. That report must survive any
// number of restarts. Once the servers have it, a failure that the disk misses takes precedence again.
func TestReportDuringAnOutageSurvivesARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t)
		r := h.start(t, "1")
		add(t, r, web("worker", check.Definition{ID: "c", TTL: time.Hour}))
		update(t, r, "c", health.Critical, "broken")
		h.catalog.setDown(&mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"})
		update(t, r, "c", health.Passing, "")
		h.start(t, "1")
		r = h.start(t, "1")
		h.catalog.setDown(nil)
		settle(2 * FullSyncInterval)
		expect(t, "after the outage", h.listed(t), "c=passing")

		path := r.store.path(stateFolder, "c")
		passing, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		update(t, r, "c", health.Critical, "broken")
		h.stop()
		if err := os.WriteFile(path, passing, 0o600); err != nil {
			t.Fatal(err)
		}
		h.start(t, "1")
		expect(t, "after a failure that the disk has missed", h.listed(t), "c=critical")
	})
}

// A restore can bring an old failure back into the catalog. The last report is newer.
func TestLaterFailureInTheCatalogDoesNotEndAReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t)
		r := h.start(t, "1")
		add(t, r, web("worker", ttl("c")))
		failed := *r.Check("c")
		update(t, r, "c", health.Passing, "")
		h.start(t, "1")
		h.catalog.mu.Lock()
		h.catalog.checks["c"] = &failed
		h.catalog.mu.Unlock()
		settle(2 * FullSyncInterval)
		expect(t, "the catalog", h.listed(t), "c=passing")
	})
}
