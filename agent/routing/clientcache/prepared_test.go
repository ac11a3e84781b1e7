package clientcache

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestPreparedQueryFromANewAddress(t *testing.T) {
	for name, test := range map[string]struct {
		fault              func(*cacheFixture)
		query, token, want string
	}{
		"no outage":     {func(*cacheFixture) {}, "web", secret, "a b"},
		"outage":        {func(f *cacheFixture) { f.fail(errDown) }, "web", secret, "a b (cached)"},
		"restart":       {func(f *cacheFixture) { f.fail(errDown); f.restart() }, "web", secret, "a b (cached)"},
		"loss of data":  {func(f *cacheFixture) { f.wipe("", nil) }, "web", secret, "a b (2 held)"},
		"another query": {func(f *cacheFixture) { f.fail(errDown) }, "db", secret, "error"},
		"another token": {func(f *cacheFixture) { f.fail(errDown) }, "web", "other", "error"},
		"revocation":    {func(f *cacheFixture) { f.fail(errNoToken) }, "web", secret, "denied error"},
	} {
		t.Run(name, func(t *testing.T) {
			withCache(t, func(f *cacheFixture) {
				ctx, o := f.t.Context(), mvcc.ReadOptions{Token: test.token, Mode: mvcc.Stale}
				if _, _, err := f.cache.Read(ctx, staleRead, &prepared.Execute{Name: "web", Address: "192.0.2.1"}); err != nil {
					f.t.Fatal(err)
				}
				synctest.Wait()
				test.fault(f)
				dns := describe(f.cache.Read(ctx, o, &prepared.Execute{Name: test.query, Address: "192.0.2.2"}))
				http := describe(f.cache.ReadThrough(ctx, f, o, &prepared.Execute{Name: test.query, Address: "192.0.2.3"}))
				if strings.TrimSpace(dns) != test.want || http != dns {
					f.t.Errorf("DNS got %q and HTTP %q, want %q", dns, http, test.want)
				}
			})
		})
	}
}

func TestWhichResultStandsIn(t *testing.T) {
	from := func(address string) *prepared.Execute { return &prepared.Execute{Name: "web", Address: address} }
	// none returns a scenario in which, during an outage, a prepared query must not get the result
	// that was cached for another client address.
	none := func(prepare func(*cacheFixture), o mvcc.ReadOptions) func(*cacheFixture) {
		return func(f *cacheFixture) {
			prepare(f)
			f.wantResult("a b")(f.read(staleRead, from("1")))
			f.fail(errDown)
			sent[any](f)
			f.wantResult("error")(f.read(o, from("2")))
			for _, r := range sent[*prepared.Execute](f) {
				f.check(*r.q.(*prepared.Execute) == *from("2"), "the servers were asked about %+v", r.q)
			}
		}
	}
	scenarios(t, map[string]func(*cacheFixture){
		"none for a default read":    none(func(*cacheFixture) {}, defaultRead),
		"none of another datacenter": none(func(*cacheFixture) {}, remoteRead),
		"none while disabled":        none(func(f *cacheFixture) { f.cache.SetMaxAge(0) }, staleRead),
		"the newest": func(f *cacheFixture) {
			for i, instances := range []string{"a", "b", "c", "d", "e", "f", "g", "h"} {
				time.Sleep(time.Second)
				s := f.server("")
				s.value = &prepared.Found{Entries: entriesOn(instances)}
				f.wantResult(instances)(f.readThrough(s, defaultRead, from(fmt.Sprint(i))))
			}
			f.fail(errDown)
			for range 8 {
				other, _ := f.cache.findSubstitute(staleRead, from("new"))
				f.check(*other.(*prepared.Execute) == *from("7"), "%+v stands in", other)
			}
		},
		"at once, also while the address waits for its own": func(f *cacheFixture) {
			f.wantResult("a b")(f.read(staleRead, from("1")))
			f.hung = true
			go f.read(staleRead, from("2"))
			f.wantResult("a b (cached)")(f.readThrough(f, staleRead, from("1")))
			f.takes(0, func() { f.wantResult("a b (cached)")(f.read(staleRead, from("2"))) })
		},
		"an idle one after a loss of data": func(f *cacheFixture) {
			f.wantResult("a b")(f.readThrough(f, defaultRead, from("1")))
			f.wipe("", nil)
			f.wantResult("a b (2 held)")(f.read(staleRead, from("2")))
		},
	})
}
