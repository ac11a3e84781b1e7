package clientcache

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestRelate(t *testing.T) {
	generation := func(cluster, recovery uint64) mvcc.Generation {
		return mvcc.Generation{Known: true, Cluster: cluster, Recovery: recovery}
	}
	from := func(cluster, first, last uint64) mvcc.Lineage {
		return mvcc.Lineage{Began: 1000, Cluster: cluster, First: first, Last: last, Age: time.Hour}
	}
	// In each case, the cached result has index 100 and comes from cluster 1, which had a leader a
	// minute ago.
	for _, c := range []struct {
		about      string
		generation mvcc.Generation
		lineage    mvcc.Lineage
		inexact    bool
		want       relation
	}{
		{"the same state", generation(1, 0), mvcc.Lineage{}, false, descends},
		{"a server before 0.6", mvcc.Generation{}, mvcc.Lineage{}, false, descends},
		{"a restore before the result", generation(1, 0), mvcc.Lineage{Began: 100, Cluster: 1, Last: 50}, false, descends},
		{"a restore of a later snapshot", generation(1, 0), from(1, 0, 100), false, descends},
		{"a restore of an earlier snapshot", generation(1, 0), from(1, 0, 99), false, restored},
		{"a restore of another cluster's snapshot", generation(1, 0), from(2, 0, 500), false, restored},
		{"a recovery without loss", generation(1, 1000), from(1, 100, 100), false, descends},
		{"a recovery that may have lost later writes", generation(1, 1000), from(1, 0, 500), true, lost},
		{"a recovery with loss", generation(1, 1000), from(1, 0, 99), false, lost},
		{"the second recovery since", generation(1, 1000), from(1, 101, 500), false, lost},
		{"a recovery from another cluster's snapshot", generation(1, 1000), from(2, 0, 500), false, lost},
		{"a recovery of servers of 0.6", generation(1, 1000), mvcc.Lineage{}, false, lost},
		{"new servers", generation(2, 0), mvcc.Lineage{Age: time.Minute}, false, lost},
		{"new servers with a later snapshot", generation(2, 0), from(1, 0, 500), false, descends},
		{"older servers with an earlier snapshot", generation(2, 0), from(1, 0, 99), false, lost},
		{"older servers", generation(2, 0), mvcc.Lineage{Age: time.Minute + 1}, false, unrelated},
		{"older servers that were recovered", generation(2, 1000), from(2, 0, 500), false, unrelated},
	} {
		synctest.Test(t, func(t *testing.T) {
			o := origin{generation: generation(1, 0), index: 100, inexact: c.inexact, alive: time.Now().Add(-time.Minute)}
			if got := relate(mvcc.Meta{Generation: c.generation, Lineage: c.lineage}, o); got != c.want {
				t.Errorf("%s: got relation %d, want %d", c.about, got, c.want)
			}
		})
	}
}

// continueFrom simulates a restore or recovery from the servers' state at an index, and then
// applies change.
func (f *cacheFixture) continueFrom(index uint64, change func()) {
	f.set(func() {
		f.meta.Lineage = mvcc.Lineage{Began: f.meta.Index + 1000, Cluster: 1, First: f.meta.Lineage.Began, Last: index}
		f.meta.Index = f.meta.Lineage.Began
		change()
	})
}

// wantPermissions checks whether the token can be resolved.
func (f *cacheFixture) wantPermissions(code mvcc.Code) {
	f.t.Helper()
	if _, _, err := f.cache.Read(f.t.Context(), staleRead, new(acl.GrantsQuery)); mvcc.CodeOf(err) != code {
		f.t.Errorf("resolving the token returned %v, want code %d", err, code)
	}
	synctest.Wait()
}

// whileDown makes a change between two runs of the agent.
func (f *cacheFixture) whileDown(change func()) {
	f.cache.Close()
	f.stop()
	change()
	f.start()
}

func TestRecoveryWithoutLossHoldsNothing(t *testing.T) {
	for want, change := range map[string]func(*cacheFixture){
		"b":            func(f *cacheFixture) { f.instances = "b" },
		"denied error": func(f *cacheFixture) { f.err = errNoToken },
	} {
		withCache(t, func(f *cacheFixture) {
			f.want("a b")
			f.whileDown(func() {
				f.continueFrom(f.meta.Index, func() { f.meta.Generation.Recovery = f.meta.Index; change(f) })
			})
			f.want(want)
			f.wantThrough(defaultRead, want)
		})
	}
}

func TestRestoreEndsTheHoldsThatItCovers(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		f.want("a b")
		f.wipe("c", nil)
		f.wipe("", nil)
		f.restart()
		f.want("a b c (3 held)")
		f.continueFrom(100, func() { f.instances = "a" })
		f.want("a c (1 held)")
	})
}

func TestAnotherClusterEmptiesTheCache(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		other := mvcc.ReadOptions{Token: "other", Mode: mvcc.Stale}
		f.want("a b")
		f.wantThrough(other, "a b")
		f.wipe("", nil)
		f.whileDown(func() {
			time.Sleep(time.Minute)
			f.wipe("c", nil)
			f.meta.Lineage.Age = time.Hour
		})
		f.want("c")
		f.wantDNS("db", "")
		f.fail(errDown)
		f.wantThrough(other, "error")
		f.crash()
		f.wantThrough(other, "error")
	})
}

func TestUndoneTokenKeepsOnlyItsResults(t *testing.T) {
	for _, repaired := range []bool{false, true} {
		withCache(t, func(f *cacheFixture) {
			f.want("a b")
			time.Sleep(2 * holdLimit)
			f.want("a b")
			f.continueFrom(99, func() { f.err = errNoToken })
			f.want("a b (2 held)")
			f.wantThrough(defaultRead, "denied error")
			_, meta, _ := f.readThrough(f, defaultRead, web)
			f.check(meta.HeldInstances == 2, "the denial counts %d held instances", meta.HeldInstances)
			f.wantDNS("db", "denied error")
			f.wantPermissions(mvcc.Denied)
			if held := f.cache.Status().Held; len(held) != 2 || !held[0].LostToken || time.Until(held[0].Until) != holdLimit {
				f.t.Errorf("the status lists %+v", held)
			}

			f.set(func() { f.confirmations["b"] = health.ConfirmedDown })
			time.Sleep(holdLimit / 2)
			f.want("a (1 held)")
			f.fail(errDown)
			f.crash()
			f.wantPermissions(mvcc.Denied)
			f.want("a (1 held)")

			f.fail(errNoToken)
			if repaired {
				f.set(func() { f.err, f.instances = nil, "c" })
				time.Sleep(2 * followRetry)
				f.want("c")
				f.fail(errDown)
				f.wantPermissions(0)
				return
			}
			f.wipe("", errNoToken) // neither extends the hold, nor returns the permissions
			time.Sleep(holdLimit/2 - time.Second)
			f.wantPermissions(mvcc.Denied)
			f.want("a (1 held)")
			time.Sleep(confirmationWait)
			f.want("denied error")
		})
	}
}

func TestTokenThatOutlastsARestoreCanBeRevoked(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		f.want("a b")
		f.continueFrom(99, func() {})
		f.want("a b")
		f.whileDown(func() { f.fail(errNoToken) })
		f.want("denied error")
	})
}

func TestHoldsKeepTheirEnds(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		ends := func() (all []time.Duration) {
			for _, i := range f.cache.Status().Held {
				all = append(all, time.Until(i.Until))
			}
			return all
		}
		f.list("a")
		f.want("a")
		f.wipe("b", nil)
		f.want("a b (1 held)")
		f.list("b!")
		f.list("b")
		time.Sleep(time.Minute)
		f.whileDown(func() { f.wipe("", nil) })
		if got := ends(); len(got) != 0 {
			f.t.Errorf("holds that no token has claimed are reported: %v", got)
		}
		f.want("a b (2 held)")
		if got := ends(); len(got) != 2 || got[0] != settleTime-time.Minute || got[1] != holdLimit {
			f.t.Errorf("the holds end after %v", got)
		}
		f.whileDown(func() { f.fail(errDown); time.Sleep(time.Minute) })
		f.want("b (1 held)")
		time.Sleep(holdLimit)
		f.want("error")
	})
}

func TestEmptyResultsAreTrustedSoonerInASmallCluster(t *testing.T) {
	for factor, wait := range map[time.Duration]time.Duration{1: 15 * time.Second, 2: 45 * time.Second, 6: 2 * time.Minute} {
		withCache(t, func(f *cacheFixture) {
			f.servers.Scaler = scaledBy(factor)
			f.restart()
			f.want("a b")
			f.wipe("", nil)
			time.Sleep(wait - time.Millisecond)
			f.wantDNS("db", "incomplete error")
			time.Sleep(time.Millisecond)
			f.wantDNS("db", "")
		})
	}
}

func TestTokenThatWasNeverAcceptedIsNotHeld(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		f.wantThrough(mvcc.ReadOptions{Token: ownToken, Mode: mvcc.Stale}, "a b")
		before := heldAnswers(f.cache)
		f.continueFrom(99, func() { f.err = errNoToken })
		f.wantPermissions(mvcc.Denied)
		if after := heldAnswers(f.cache); after != before {
			f.t.Errorf("the cache has grown from %d to %d entries", before, after)
		}
	})
}

func TestOriginAdvances(t *testing.T) {
	first, second, now := mvcc.Generation{Known: true, Cluster: 1}, mvcc.Generation{Known: true, Cluster: 2}, time.Now()
	for _, c := range []struct {
		about          string
		from, to, want origin
	}{
		{"a later index", origin{first, 5, false, now}, origin{first, 6, true, now}, origin{first, 6, true, now}},
		{"a server that lags", origin{first, 5, true, now}, origin{first, 4, false, now.Add(-1)}, origin{first, 5, true, now}},
		{"an exact index", origin{first, 5, true, now}, origin{first, 5, false, now.Add(1)}, origin{first, 5, false, now.Add(1)}},
		{"an inexact index", origin{first, 5, false, now}, origin{first, 5, true, now}, origin{first, 5, false, now}},
		{"another generation", origin{first, 5, false, now}, origin{second, 1, true, now.Add(-1)}, origin{second, 1, true, now.Add(-1)}},
	} {
		if c.from.advance(c.to); c.from != c.want {
			t.Errorf("%s: got %+v, want %+v", c.about, c.from, c.want)
		}
	}
}

func TestOvertaken(t *testing.T) {
	first, second := mvcc.Generation{Known: true, Cluster: 1}, mvcc.Generation{Known: true, Cluster: 2}
	for _, c := range []struct {
		about     string
		from      mvcc.Generation
		sent, now knownState
		want      bool
	}{
		{"from the generation before", first, knownState{generation: first}, knownState{generation: second}, true},
		{"from the new one", second, knownState{generation: first}, knownState{generation: second}, false},
		{"the first from a new one", second, knownState{generation: first}, knownState{generation: first}, false},
		{"from before the restore", first, knownState{generation: first}, knownState{generation: first, undoneAt: 5}, true},
		{"from new servers after it", second, knownState{generation: first}, knownState{generation: first, undoneAt: 5}, false},
	} {
		r := outcome{meta: mvcc.Meta{Generation: c.from}}
		if got := r.isOutdated(c.sent, c.now); got != c.want {
			t.Errorf("%s: overtaken is %t", c.about, got)
		}
	}
}
