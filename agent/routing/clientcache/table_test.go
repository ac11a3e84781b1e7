package clientcache

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/mvcc"
)

// limit restarts the cache with room for a number of entries, and returns its size in bytes.
func (f *cacheFixture) limit(entries int64) int64 {
	bytes := entries * maxFollowedBytes / maxFollowed
	f.config.Caches = cache.NewPool(func() int64 { return bytes * followedShare }, func() bool { return false })
	f.restart()
	return bytes
}

func TestCapacity(t *testing.T) {
	// flood starts reads that get no response.
	flood := func(f *cacheFixture, count int) {
		f.hung = true
		for i := range count {
			go f.read(staleRead, &health.ServiceQuery{Service: fmt.Sprint("db", i)})
		}
		synctest.Wait()
	}
	scenarios(t, map[string]func(*cacheFixture){
		"reads beyond the pending ones go to the servers": func(f *cacheFixture) {
			f.limit(4)
			flood(f, 4+maxPending)
			f.hung = false
			f.want("a b")
			f.wantEntries(4 + maxPending)
		},
		"pending entries evict nothing, and are not evicted": func(f *cacheFixture) {
			f.limit(4)
			f.want("a b")
			flood(f, 10)
			f.hung = false
			f.wantDNS("web2", "a b")
			f.wantEntries(13)
		},
		"they do not excuse results beyond the limit": func(f *cacheFixture) {
			f.limit(4)
			flood(f, 10)
			f.hung = false
			for i := range 6 {
				f.wantDNS(fmt.Sprint("web", i), "a b")
			}
			f.wantEntries(14)
		},
		"a result of half the size evicts nothing": func(f *cacheFixture) {
			bytes := f.limit(4)
			f.want("a b")
			s := f.server("")
			for int64(state.QueryResultSize(s.value)) <= bytes/2 {
				s.value = append(s.value.([]health.Entry), entriesOn("a")...)
			}
			_, _, _ = f.readThrough(s, staleRead, &health.ServiceQuery{Service: "large"})
			f.wantEntries(2)
			f.check(f.cache.bytes.Load() < bytes/2, "the result is kept")
		},
		"permissions outlast a flood of names": func(f *cacheFixture) {
			f.limit(8)
			other := mvcc.ReadOptions{Token: "other", Mode: mvcc.Stale}
			_, _, _ = f.read(other, new(acl.GrantsQuery))
			for i := range 10 {
				time.Sleep(time.Second)
				f.wantDNS(fmt.Sprint("web", i), "a b")
			}
			f.fail(errDown)
			_, _, err := f.read(other, new(acl.GrantsQuery))
			f.check(err == nil, "they were evicted: %v", err)
		},
		"an evicted token leaves nothing": func(f *cacheFixture) {
			f.want("a b")
			f.fail(errNoToken)
			f.check(len(f.cache.owners) == 0, "%d owners are left", len(f.cache.owners))
		},
		"permissions that were dropped are followed again": func(f *cacheFixture) {
			f.want("a b")
			f.cache.mu.Lock()
			f.cache.remove(f.cache.owners[ownerKey{token: secret}].grants, errEvicted)
			f.cache.mu.Unlock()
			f.list("a")
			f.wantEntries(2)
		},
	})
}

func TestSetMaxAge(t *testing.T) {
	scenarios(t, map[string]func(*cacheFixture){
		"a lower one drops idle entries at once": func(f *cacheFixture) {
			f.want("a b")
			f.idle()
			f.cache.SetMaxAge(time.Minute)
			f.check(heldAnswers(f.cache) < 2, "the result is kept")
		},
		"but no hold": func(f *cacheFixture) {
			f.want("a b")
			f.wipe("", nil)
			f.cache.SetMaxAge(time.Hour)
			f.want("a b (2 held)")
		},
		"zero drops what is not followed": func(f *cacheFixture) {
			f.want("a b")
			f.fail(errDown)
			f.restart()
			f.cache.SetMaxAge(0)
			f.wantEntries(0)
		},
		"zero follows no permissions": func(f *cacheFixture) {
			f.cache.SetMaxAge(0)
			f.wantDNS("web", "a b")
			f.wantEntries(1)
		},
	})
}

func TestEviction(t *testing.T) {
	// crawl reads new names over HTTP with a token, or over DNS if that is "dns".
	crawl := func(f *cacheFixture, token, prefix string, count int) {
		for i := range count {
			time.Sleep(time.Millisecond)
			if name := fmt.Sprint("web-", prefix, i); token == "dns" {
				_, _, _ = f.read(staleRead, &health.ServiceQuery{Service: name})
			} else {
				_, _, _ = f.readThrough(f, mvcc.ReadOptions{Token: token, Mode: mvcc.Stale}, &health.ServiceQuery{Service: name})
			}
			synctest.Wait()
		}
	}
	// want simulates an outage, and checks which of the names that crawl has read are still cached.
	// kept has a "+" or "-" for each name.
	want := func(f *cacheFixture, token, prefix, kept string) {
		f.t.Helper()
		f.fail(errDown)
		got := ""
		for i := range len(kept) {
			_, _, err := f.readThrough(f, mvcc.ReadOptions{Token: token, Mode: mvcc.Stale}, &health.ServiceQuery{Service: fmt.Sprint("web-", prefix, i)})
			got += map[bool]string{true: "+", false: "-"}[err == nil]
		}
		f.check(got == kept, "%s of %s: got %s, want %s", prefix, token, got, kept)
	}
	spares := func(token string, restart bool) func(*cacheFixture) {
		return func(f *cacheFixture) {
			f.limit(12)
			if crawl(f, "dns", "name", 9); restart {
				f.restart()
			}
			crawl(f, token, "crawl", 30)
			want(f, secret, "name", "+++++++++")
		}
	}
	scenarios(t, map[string]func(*cacheFixture){
		"a crawl spares DNS":       spares("crawler", false),
		"also with the same token": spares(secret, false),
		"also after a restart":     spares("crawler", true),
		"a crawl spares other tokens": func(f *cacheFixture) {
			f.limit(12)
			crawl(f, "balancer", "name", 4)
			crawl(f, "crawler", "crawl", 10)
			want(f, "balancer", "name", "++++")
			want(f, "crawler", "crawl", "----++++++")
		},
		"DNS leaves room for them": func(f *cacheFixture) {
			f.limit(16)
			crawl(f, "balancer", "name", 2)
			crawl(f, "dns", "crawl", 14)
			want(f, "balancer", "name", "++")
			want(f, secret, "crawl", "--++++++++++++")
		},
		"large results count by their size": func(f *cacheFixture) {
			bytes := f.limit(100)
			crawl(f, "balancer", "name", 20)
			for int64(state.QueryResultSize(entriesOn(f.instances))) < bytes/5 {
				f.instances += " " + f.instances
			}
			crawl(f, "crawler", "crawl", 10)
			want(f, "balancer", "name", "++++++++++++++++++++")
			f.check(f.cache.bytes.Load() <= bytes, "the cache has %d bytes, the limit is %d", f.cache.bytes.Load(), bytes)
		},
		"of equal tokens, the oldest gives way": func(f *cacheFixture) {
			f.config.ACLs = false
			f.limit(4)
			for i := range 8 {
				crawl(f, fmt.Sprint(i), "name", 1)
			}
			for i, kept := range "----++++" {
				want(f, fmt.Sprint(i), "name", string(kept))
			}
		},
	})
}
