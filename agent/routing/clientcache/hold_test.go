package clientcache

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestHeldInstancesAreReleased(t *testing.T) {
	const margin = 2 * confirmationWait
	for _, c := range []struct {
		name, want string
		event      func(*cacheFixture)
	}{
		{"listed", "a b (1 held)", func(f *cacheFixture) { f.list("a") }},
		{"listed, then critical", "b (1 held)", func(f *cacheFixture) { f.list("a"); f.list("a!") }},
		{"critical in outdated data", "a b (2 held)", func(f *cacheFixture) { f.list("a!") }},
		{"at its former port in outdated data", "a b (2 held)", func(f *cacheFixture) { f.list("a:old") }},
		{"deregistered", "b (1 held)", func(f *cacheFixture) { f.list("a!"); f.list("") }},
		{"its agent has synced", "b (1 held)", func(f *cacheFixture) { f.set(func() { f.confirmations["a"] = health.ConfirmedUp }) }},
		{"its node has failed", "a (1 held)", func(f *cacheFixture) { f.set(func() { f.gone = []string{"b"} }) }},
		{"just replaced", "a b c (2 held)", func(f *cacheFixture) { f.list("c"); time.Sleep(settleTime - 2*margin) }},
		{"replaced", "c", func(f *cacheFixture) { f.list("c"); time.Sleep(settleTime) }},
		{"within the hour", "a b (2 held)", func(*cacheFixture) { time.Sleep(holdLimit - 2*margin) }},
		{"after the hour", "", func(*cacheFixture) { time.Sleep(holdLimit) }},
		{"restarted", "a b (2 held)", (*cacheFixture).restart},
		{"restarted, after the hour", "", func(f *cacheFixture) { time.Sleep(holdLimit / 2); f.restart(); time.Sleep(holdLimit / 2) }},
		{"wiped again, after the hour", "", func(f *cacheFixture) { time.Sleep(holdLimit / 2); f.wipe("", nil); time.Sleep(holdLimit / 2) }},
		{"disabled", "", func(f *cacheFixture) { f.cache.SetMaxAge(0) }},
		{"token narrowed", "", func(f *cacheFixture) { f.set(func() { f.granted.Open = false }) }},
		{"token deleted", "denied error", func(f *cacheFixture) { f.fail(errNoToken) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			withCache(t, func(f *cacheFixture) {
				f.want("a b")
				f.wipe("", nil)
				f.want("a b (2 held)")
				c.event(f)
				time.Sleep(margin)
				f.want(c.want)
			})
		})
	}
}

func TestReadsDuringAHold(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		f.wantThrough(defaultRead, "a b")
		f.wipe("a", nil)
		f.wantThrough(defaultRead, "incomplete error")
		f.wantThrough(mvcc.ReadOptions{Token: secret, Mode: mvcc.Consistent}, "a")
		f.wantDNS("db", "incomplete error")
		if held := f.cache.Status().Held; len(held) != 1 || held[0].Node.Name != "b" || time.Until(held[0].Until) != settleTime {
			f.t.Errorf("the status lists %+v", held)
		}
		blocking := mvcc.ReadOptions{Token: secret, Mode: mvcc.Stale, Index: 9, Wait: time.Minute}
		f.takes(heldWait, func() { f.wantThrough(blocking, "a b (1 held)") })
		f.takes(followRetry, func() { // a client that never lowers its index
			f.wantThrough(mvcc.ReadOptions{Token: secret, Mode: mvcc.Stale, Index: 100, Wait: time.Minute}, "a b (1 held)")
		})
		time.Sleep(settleTime)
		f.takes(0, func() { f.wantThrough(blocking, "a") })
		f.wantThrough(defaultRead, "a")
		f.wantDNS("db", "")
	})
}

func TestFormerPrimaryIsNeverShownBesideTheNewOne(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		f.list("a")
		f.wantThrough(defaultRead, "a")
		f.set(func() { f.confirmations["a"] = health.ConfirmedUp })
		f.wipe("b", nil)
		f.want("b")
	})
}

func TestLostTokenIsHeldForAnHour(t *testing.T) {
	for _, restored := range []bool{false, true} {
		withCache(t, func(f *cacheFixture) {
			f.want("a b")
			f.wantDNS("db", "") // an empty result must not be mistaken for a revocation
			f.wipe("", errNoToken)
			f.want("a b (2 held)")
			f.wantThrough(defaultRead, "incomplete error")
			time.Sleep(holdLimit - time.Minute)
			f.restart()
			f.want("a b (2 held)")
			if restored {
				f.set(func() { f.err, f.instances = nil, "a b" })
				time.Sleep(2 * followRetry)
				f.want("a b")
				f.fail(errNoToken)
			} else {
				time.Sleep(time.Minute + time.Second)
			}
			f.want("denied error")
		})
	}
}

func TestLostTokenIsReportedWhileItIsUsed(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		want := func(held int, lostToken bool) {
			f.t.Helper()
			s := f.cache.Status()
			if len(s.Held) != held || s.Stale != 0 || slices.ContainsFunc(s.Held, func(i HeldInstance) bool { return i.LostToken != lostToken }) {
				f.t.Errorf("got %+v, want %d held instances with LostToken = %t", s, held, lostToken)
			}
		}
		f.want("a b")
		f.wipe("", errNoToken)
		want(2, true)
		time.Sleep(tokenUseWindow)
		want(0, false)
		f.want("a b (2 held)")
		want(2, true)

		// Read the instances with a valid token too. They are then also missing for that token,
		// which shows that the catalog really lacks them.
		f.list("a b")
		f.wantThrough(mvcc.ReadOptions{Token: ownToken, Mode: mvcc.Stale}, "a b")
		f.wipe("", errNoToken)
		want(2, false)
	})
}

func TestServersOfAnEarlierReleaseCauseNoHold(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		f.want("a b")
		f.set(func() { f.meta.Generation.Known, f.instances = false, "a" })
		f.want("a")
		f.set(func() { f.meta.Generation.Known, f.instances = true, "" })
		f.want("")
	})
}

func TestFirstStartOfAClusterIsNoLoss(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		f.set(func() { f.meta.Generation.Cluster = 0 })
		f.wantDNS("db", "")
		f.wipe("", nil)
		f.want("")
	})
}

func TestAliasTargetIsUnknownUntilItsAgentHasSynced(t *testing.T) {
	for name, end := range map[string]func(*cacheFixture){
		"synced": func(f *cacheFixture) { f.set(func() { f.confirmations["a"] = health.ConfirmedDown }) },
		"failed": func(f *cacheFixture) { f.set(func() { f.gone = []string{"a"} }) },
		"hour":   func(*cacheFixture) { time.Sleep(holdLimit) },
	} {
		withCache(t, func(f *cacheFixture) {
			want := func(code mvcc.Code) {
				_, _, err := f.cache.ReadAliasTarget(f.t.Context(), f, staleRead, &catalog.NodeServices{Node: "a"}, health.HeldTarget{Node: "a"})
				if mvcc.CodeOf(err) != code {
					f.t.Errorf("%s: got %v, want code %d", name, err, code)
				}
			}
			want(0)
			f.wipe("", nil)
			want(mvcc.Incomplete)
			end(f)
			want(0)
		})
	}
}

func TestEveryKindOfResultCanBeHeld(t *testing.T) {
	e := entriesOn("a b")
	for _, result := range []any{
		e, e[0].Node, &prepared.Found{Service: "web", Entries: e}, &catalog.AddressOwner{Node: e[0].Node},
		[]*catalog.Instance{{Node: e[0].Node, Service: e[0].Service}}, catalog.ServiceTags{{Name: "db"}, {Name: "web", Tags: []string{"v1"}}},
	} {
		items := availableIn(result)
		for _, fromServers := range []any{emptyLike(result), result} {
			if got := merge(fromServers, result, items); len(items) == 0 || !reflect.DeepEqual(got, result) {
				t.Errorf("holding %#v gives %#v", result, got)
			}
		}
	}
}

func TestLostTokenGetsNoStoppedInstance(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		f.want("a b")
		f.wipe("", errNoToken)
		f.set(func() { f.confirmations["a"], f.confirmations["b"] = health.ConfirmedDown, health.ConfirmedUp })
		time.Sleep(2 * confirmationWait)
		f.want("b (1 held)")
		f.set(func() { f.confirmations["b"] = health.ConfirmedDown })
		time.Sleep(2 * confirmationWait)
		f.wantDNS("web", "incomplete error")
		f.set(func() { f.confirmations["a"] = health.ConfirmedUp })
		time.Sleep(2 * confirmationWait)
		f.want("a (1 held)")
	})
}

func TestTokenIsLostBeforeItsPermissionsArrive(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		f.grantsDelay = time.Second
		f.wantDNS("web", "a b")
		f.wipe("", errNoToken)
		time.Sleep(2 * f.grantsDelay)
		f.want("a b (2 held)")
	})
}

func TestPermissionsAreLostWhileTheAgentIsDown(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		f.want("a b")
		f.wipe("", nil)
		f.want("a b (2 held)")
		f.whileDown(func() { f.granted.Open, f.grantsDelay = false, fallbackDelay/2 })
		f.want("")
	})
}

func TestTokenIsLostDuringAHold(t *testing.T) {
	withCache(t, func(f *cacheFixture) {
		f.want("a b")
		f.wipe("a", nil)
		f.want("a b (1 held)")
		f.wipe("", errNoToken)
		f.set(func() { f.confirmations["a"] = health.ConfirmedDown })
		time.Sleep(2 * confirmationWait)
		f.want("b (1 held)")
	})
}

func TestHolds(t *testing.T) {
	scenarios(t, map[string]func(*cacheFixture){
		"an idle entry follows its hold": func(f *cacheFixture) {
			f.wantThrough(defaultRead, "a b")
			f.wipe("", nil)
			f.wantThrough(defaultRead, "incomplete error")
			f.list("a b")
			f.check(len(f.cache.Status().Held) == 0, "the listed instances are still held")
		},
		"later results do not postpone the end": func(f *cacheFixture) {
			f.want("a b")
			f.wipe("c", nil)
			time.Sleep(settleTime - time.Second)
			f.list("c d")
			time.Sleep(2 * confirmationWait)
			f.want("c d")
		},
		"a node at its former address is no replacement": func(f *cacheFixture) {
			s := f.server("a")
			s.value.([]health.Entry)[0].Node.Address = "192.0.2.1"
			f.wantResult("a")(f.readThrough(s, defaultRead, web))
			f.wipe("a", nil)
			f.want("a (1 held)")
		},
		"other datacenters have no wait for empty results": func(f *cacheFixture) {
			f.want("a b")
			f.wipe("", nil)
			f.wantResult("")(f.read(remoteRead, web))
		},
	})
}
