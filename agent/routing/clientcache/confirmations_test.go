package clientcache

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestConfirmations(t *testing.T) {
	type held = *health.HeldQuery
	// unusable returns a scenario in which change spoils the servers' response about the instances
	// that they have lost. The cache must then keep serving those instances.
	unusable := func(change func(*outcome)) func(*cacheFixture) {
		return func(f *cacheFixture) {
			f.want("a b")
			f.respond = func(_ mvcc.ReadOptions, q any, r *outcome) {
				if _, ok := q.(held); ok {
					change(r)
				}
			}
			f.confirmations["a"], f.confirmations["b"] = health.ConfirmedDown, health.ConfirmedDown
			f.wipe("", nil)
			sent[held](f)
			time.Sleep(10 * confirmationWait)
			f.want("a b (2 held)")
			count := len(sent[held](f))
			f.check(count <= 11, "the servers were asked %d times", count)
		}
	}
	scenarios(t, map[string]func(*cacheFixture){
		"of the wrong number":   unusable(func(r *outcome) { r.value = []health.Confirmation{health.ConfirmedDown} }),
		"of another generation": unusable(func(r *outcome) { r.meta.Generation.Cluster, r.meta.KnownLeader = 9, false }),
		"are not asked about the names of services": func(f *cacheFixture) {
			f.respond = func(_ mvcc.ReadOptions, q any, r *outcome) {
				if _, ok := q.(*catalog.Services); ok {
					if r.value = (catalog.ServiceTags{}); r.meta.Generation.Cluster == 1 {
						r.value = catalog.ServiceTags{{Name: "web"}}
					}
				}
			}
			_, _, _ = f.read(staleRead, new(catalog.Services))
			f.wipe("", nil)
			_, meta, _ := f.read(staleRead, new(catalog.Services))
			f.check(meta.HeldInstances == 1 && len(sent[held](f)) == 0, "%d names are held, or the servers were asked", meta.HeldInstances)
			f.check(len(f.cache.Status().Held) == 0, "the status lists a name as an instance")
			f.fail(errNoToken)
			f.wipe("", errNoToken)
		},
		"are asked about a limited number": func(f *cacheFixture) {
			var nodes strings.Builder
			for i := range health.MaxHeldTargets + 1 {
				fmt.Fprint(&nodes, " n", i)
			}
			f.list(nodes.String())
			_, _, _ = f.read(staleRead, web)
			f.wipe("", nil)
			count := len(sent[held](f)[0].q.(held).Targets)
			f.check(count == health.MaxHeldTargets, "the query has %d targets", count)
		},
		"are no longer watched after the last hold": func(f *cacheFixture) {
			f.want("a b")
			f.wipe("", nil)
			f.list("a b")
			time.Sleep(3 * confirmationWait)
			f.cache.mu.Lock()
			defer f.cache.mu.Unlock()
			f.check(!f.cache.owners[ownerKey{token: secret}].watching, "the goroutine still runs")
		},
		"do not apply to the result of a later generation": func(f *cacheFixture) {
			f.want("a b")
			f.wipe("", nil)
			f.set(func() {
				f.confirmations["a"] = health.ConfirmedUp
				f.respond = func(o mvcc.ReadOptions, q any, _ *outcome) {
					if _, ok := q.(held); ok {
						f.mu.Lock()
						defer f.mu.Unlock()
						f.meta.Generation.Cluster, f.respond = 9, nil
						clear(f.confirmations)
					}
				}
			})
			time.Sleep(confirmationWait + time.Second)
			f.want("a b (2 held)")
		},
		"are not undone by an older result": func(f *cacheFixture) {
			f.want("a b")
			f.wipe("", nil)
			f.list("a b")
			f.set(func() {
				f.respond = func(o mvcc.ReadOptions, q any, r *outcome) {
					if _, ok := q.(*health.ServiceQuery); ok && o.Mode == mvcc.Stale {
						r.value, r.meta.Index = entriesOn(""), 10
					}
				}
			})
			f.wantDNS("web", "a b")
		},
	})
}
