package clientcache

import (
	"testing"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestRequestsOfAnEntry(t *testing.T) {
	type service = *health.ServiceQuery
	wantWait := func(subscribed bool, o mvcc.ReadOptions, q any, want time.Duration) func(*cacheFixture) {
		return func(f *cacheFixture) {
			f.servers.Subscribed, f.config.ACLs = subscribed, false
			f.restart()
			time.Sleep(time.Second)
			f.wantResult("a b")(f.read(o, q))
			got := lastSent[any](f).Wait
			f.check(got == want, "it waits for %v, want %v", got, want)
		}
	}
	scenarios(t, map[string]func(*cacheFixture){
		"a blocking query":                     wantWait(false, staleRead, web, followWait),
		"those of a subscription end together": wantWait(true, staleRead, web, followWait-time.Second),
		"another datacenter has none":          wantWait(true, remoteRead, web, followWait),
		"a volatile result is polled":          wantWait(true, staleRead, volatile, emptyIdleTimeout),
		"a result from the file is read anew": func(f *cacheFixture) {
			f.want("a b")
			f.restart()
			sent[service](f)
			f.wantDNS("web", "a b")
			all := sent[service](f)
			f.check(all[0].Index == 0, "the first read has index %d", all[0].Index)
		},
		"so is one that the token may have lost": func(f *cacheFixture) {
			f.respond = func(_ mvcc.ReadOptions, q any, r *outcome) {
				if _, ok := q.(*prepared.Execute); ok {
					r.meta.Index = 1000 // wakes only the blocking query for the permissions
				}
			}
			f.wantResult("a b")(f.read(staleRead, volatile))
			f.set(func() { f.granted.Accessor = "y" })
			f.check(containsPlainRead(sent[*prepared.Execute](f)[1:]), "all reads have an index")
		},
		"a caller's result is followed from its index": func(f *cacheFixture) {
			f.wantResult("a b")(f.readThrough(f.server("a b"), staleRead, web))
			f.check(!containsPlainRead(sent[service](f)), "the result was read again")
		},
		"so is one that was current before an outage": func(f *cacheFixture) {
			f.want("a b")
			f.fail(errDown)
			time.Sleep(time.Minute)
			f.check(lastSent[service](f).Index == 100, "the read has no index")
		},
		"a new generation restarts the blocking query": func(f *cacheFixture) {
			f.want("a b")
			s := f.server("a b")
			s.meta.Generation.Cluster, s.meta.Index, f.hung = 2, 500, true
			f.wantResult("a b")(f.readThrough(s, staleRead, web))
			f.check(lastSent[service](f).Index == 500, "the query has the former index")
		},
		"an interrupted read is no failure": func(f *cacheFixture) {
			f.config.ACLs = false
			f.restart()
			f.wantDNS("web", "a b")
			f.list("a")
			f.stop()
			fetched, failed := f.counts.Fetched.Load(), f.counts.Failed.Load()
			f.check(fetched == 2 && failed == 0, "%d results and %d failures are counted", fetched, failed)
		},
	})
}

func containsPlainRead(all []request) bool {
	for _, r := range all {
		if r.Index == 0 {
			return true
		}
	}
	return false
}
