package dnsserver

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/muster-sd/muster/internal/limit/cache"
)

// A service's plan must be computed only once for each change, even if a second query arrives
// before the first has finished storing its plan.
func TestPlanIsComputedOnceForEachChange(t *testing.T) {
	const planBytes = 1 << 20
	lookup, pool := newMemoryCatalog(), cache.NewPool(func() int64 { return 1 << 30 }, func() bool { return false })
	var s *Server
	ask := func() {
		if reply := s.Answer(t.Context(), question("web.service.consul", "A"), UDP); len(reply.Answer) != 1 {
			t.Errorf("got %v", reply)
		}
	}
	computed := 0
	s = newServer(t, lookup, func(c *Config) {
		c.Caches = pool
		c.Results = sizeFunc(func(any) int { // is called once for each new plan
			computed++
			if computed == 1 {
				ask()
			}
			return planBytes
		})
	})
	for change := range 2 {
		computed = 0
		lookup.services["web"] = slices.Clone(lookup.services["web"])
		ask()
		if computed != 1 || pool.Bytes()/planBytes != 1 {
			t.Errorf("change %d: computed %d plans and cached %d bytes, want one plan of %d", change, computed, pool.Bytes(), planBytes)
		}
	}
}

func TestConcurrentQueriesWaitForOnePlan(t *testing.T) {
	const queries = 100
	var shared sharedPlan
	var started, finished sync.WaitGroup
	var computations atomic.Int32
	want := new(plan)
	started.Add(queries)
	for range queries {
		finished.Go(func() {
			started.Done()
			got, _ := shared.get(func() *plan {
				computations.Add(1)
				started.Wait()
				return want
			})
			if got != want {
				t.Errorf("got the plan %p, want %p", got, want)
			}
		})
	}
	finished.Wait()
	if n := computations.Load(); n != 1 {
		t.Errorf("the plan was computed %d times", n)
	}
}

func TestBatchDoesNotWaitForAPlan(t *testing.T) {
	lookup := newMemoryCatalog()
	s, entries := newServer(t, lookup), lookup.services["web"]
	pending := &sharedPlan{first: &entries[0], count: len(entries)}
	pending.computing.Lock()
	q := &query{server: s, settings: s.settings.Load(), batch: new(batchContext), zone: &s.zones[0]}
	cache.Put(s.plans, planKey{domain: q.zone.domain}, pending, 0)
	if p := q.plan(entries, q.caller(), false); p != nil {
		t.Errorf("got %+v before the plan was computed", p)
	}
}
