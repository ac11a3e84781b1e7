package clientcache

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestWhatIsCached(t *testing.T) {
	through := func(o mvcc.ReadOptions, q any) func(*cacheFixture) {
		return func(f *cacheFixture) {
			_, _, err := f.readThrough(f.server("a"), o, q)
			f.check(err == nil, "the read failed: %v", err)
			f.wantEntries(0)
		}
	}
	scenarios(t, map[string]func(*cacheFixture){
		"not other queries":       through(staleRead, &catalog.NodeServices{Node: "a"}),
		"not point-in-time reads": through(mvcc.ReadOptions{Mode: mvcc.Stale, AsOf: mvcc.PointInTime{Index: 5}}, web),
		"not long queries":        through(staleRead, &health.ServiceQuery{Service: strings.Repeat("w", maxKeyBytes)}),
		"not remote HTTP reads":   through(remoteRead, web),
		"not while disabled":      func(f *cacheFixture) { f.cache.SetMaxAge(0); through(staleRead, web)(f) },
		"not after the end": func(f *cacheFixture) {
			f.stop()
			through(staleRead, web)(f)
			f.check(f.counts.Kept.Load() == 0, "an entry is counted")
		},
		"not empty HTTP results": func(f *cacheFixture) {
			f.wantResult("")(f.readThrough(f.server(""), staleRead, web))
			f.wantEntries(0)
		},
		"each datacenter's own": func(f *cacheFixture) {
			f.respond = func(o mvcc.ReadOptions, q any, r *outcome) {
				if o.Datacenter == "dc2" {
					r.value = entriesOn("far")
				}
			}
			f.want("a b")
			f.wantResult("far")(f.read(remoteRead, web))
		},
		"a copy of the query": func(f *cacheFixture) {
			q := *web
			f.wantResult("a b")(f.read(staleRead, &q))
			q.Service = "db"
			f.list("a")
			f.list("c")
			f.wantDNS("web", "c")
		},
	})
}

func TestTryRead(t *testing.T) {
	want := func(f *cacheFixture, o mvcc.ReadOptions, want bool) {
		f.t.Helper()
		_, _, ok := f.cache.TryRead(o, web)
		f.check(ok == want, "ok = %t, want %t", ok, want)
	}
	scenarios(t, map[string]func(*cacheFixture){
		"a miss has no effect": func(f *cacheFixture) { want(f, staleRead, false); f.wantEntries(0) },
		"a current result":     func(f *cacheFixture) { f.want("a b"); want(f, staleRead, true) },
		"another token": func(f *cacheFixture) {
			f.want("a b")
			want(f, mvcc.ReadOptions{Mode: mvcc.Stale, Token: "other"}, false)
		},
		"the default mode": func(f *cacheFixture) { f.want("a b"); want(f, mvcc.ReadOptions{Token: secret}, false) },
		"an idle result":   func(f *cacheFixture) { f.want("a b"); f.idle(); want(f, staleRead, false) },
		"reads keep the result current": func(f *cacheFixture) {
			f.want("a b")
			for range 120 {
				time.Sleep(30 * time.Second)
				want(f, staleRead, true)
			}
		},
	})
}

func TestReadsThatNeedAServer(t *testing.T) {
	blocking := mvcc.ReadOptions{Token: secret, Mode: mvcc.Stale, Index: 100, Wait: time.Minute}
	scenarios(t, map[string]func(*cacheFixture){
		"a default read": func(f *cacheFixture) {
			f.want("a b")
			f.fail(errDown)
			f.wantResult("error")(f.read(defaultRead, web))
		},
		"a blocking query": func(f *cacheFixture) {
			f.want("a b")
			f.takes(time.Minute, func() { f.wantResult("a b")(f.read(blocking, web)) })
		},
		"a first result, however slow": func(f *cacheFixture) {
			f.respond = func(mvcc.ReadOptions, any, *outcome) { time.Sleep(3 * fallbackDelay) }
			f.wantDNS("web", "a b")
		},
		"a result without instances, however slow": func(f *cacheFixture) {
			f.list("a!")
			f.want("")
			f.set(func() { f.hung = true })
			time.AfterFunc(3*fallbackDelay, func() { f.apply(func() { f.hung, f.instances = false, "a" }) })
			f.wantThrough(staleRead, "a")
		},
		"a volatile result": func(f *cacheFixture) {
			f.wantResult("a b")(f.read(staleRead, volatile))
			f.instances = "c" // without a new index
			f.wantResult("c")(f.read(staleRead, volatile))
			synctest.Wait() // the entry catches up with what was served
			f.err = &mvcc.Error{Code: mvcc.Internal}
			f.wantResult("c (cached)")(f.read(staleRead, volatile))
			f.err = &mvcc.Error{Code: mvcc.Denied}
			f.wantResult("denied error")(f.read(staleRead, volatile))
		},
	})
}

func TestResponsesOfCallers(t *testing.T) {
	failing := func(err error) oneServer { return oneServer{err: err} }
	// age returns the age of the cached result after a minute has passed and a server has sent a
	// response, whose metadata change modifies.
	age := func(f *cacheFixture, change func(*mvcc.Meta)) time.Duration {
		f.want("a b")
		time.Sleep(time.Minute)
		s := f.server("a b")
		change(&s.meta)
		f.wantResult("a b")(f.readThrough(s, staleRead, web))
		f.fail(errDown)
		return f.cache.Status().Age
	}
	scenarios(t, map[string]func(*cacheFixture){
		"a failed default read leaves DNS alone": func(f *cacheFixture) {
			f.want("a b")
			f.hung = true
			f.wantResult("error")(f.readThrough(failing(errDown), defaultRead, web))
			f.wantDNS("web", "a b")
		},
		"so does a caller that gives up": func(f *cacheFixture) {
			f.want("a b")
			f.hung = true
			ctx, cancel := context.WithTimeout(f.t.Context(), fallbackDelay/2)
			defer cancel()
			f.wantResult("error")(f.cache.ReadThrough(ctx, f, staleRead, web))
			f.wantDNS("web", "a b")
		},
		"a caller that gives up during an outage gets its error": func(f *cacheFixture) {
			f.want("a b")
			f.fail(errDown)
			ctx, cancel := context.WithTimeout(f.t.Context(), time.Second/3)
			defer cancel()
			f.wantResult("error")(f.cache.ReadThrough(ctx, f, mvcc.ReadOptions{Token: secret, Mode: mvcc.Stale, Index: 200, Wait: time.Minute}, web))
		},
		"an invalid request gets no cached result": func(f *cacheFixture) {
			f.want("a b")
			f.wantResult("error")(f.readThrough(failing(&mvcc.Error{Code: mvcc.Invalid}), staleRead, web))
		},
		"a default read that can fall back is followed": func(f *cacheFixture) {
			f.wantThrough(mvcc.ReadOptions{Token: secret, MaxStale: time.Hour}, "a b")
			f.list("c")
			f.fail(errDown)
			f.wantThrough(staleRead, "c (cached)")
		},
		"a late result counts": func(f *cacheFixture) {
			f.want("a b")
			s := f.server("c")
			s.delay, s.meta.Index = 2*fallbackDelay, 200
			f.wantResult("c")(f.readThrough(s, staleRead, web))
		},
		"the same index confirms the result": func(f *cacheFixture) {
			got := age(f, func(*mvcc.Meta) {})
			f.check(got == 0, "its age is %v", got)
		},
		"another index does not": func(f *cacheFixture) {
			got := age(f, func(m *mvcc.Meta) { m.Index++ })
			f.check(got == time.Minute, "its age is %v", got)
		},
		"nor does a server that lags": func(f *cacheFixture) {
			got := age(f, func(m *mvcc.Meta) { m.LastContact = time.Hour })
			f.check(got == time.Minute, "its age is %v", got)
		},
		"a server without a leader does not change the generation": func(f *cacheFixture) {
			f.want("a b")
			s := f.server("c")
			s.meta.Generation.Cluster, s.meta.KnownLeader = 2, false
			f.wantResult("a b")(f.readThrough(s, staleRead, web))
			f.wantDNS("db", "")
		},
	})
}

func TestFindsNone(t *testing.T) {
	for _, value := range []any{nil, (*catalog.Node)(nil), []*catalog.Instance{}, entriesOn("a!")} {
		if !FindsNone(value) {
			t.Errorf("%#v has an available instance", value)
		}
	}
}
