package clientcache

import (
	"testing"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestStatus(t *testing.T) {
	want := func(f *cacheFixture, held, stale int) {
		f.t.Helper()
		s := f.cache.Status()
		f.check(len(s.Held) == held && s.Stale == stale, "got %+v, want %d held and %d stale", s, held, stale)
	}
	scenarios(t, map[string]func(*cacheFixture){
		"a hold without recent clients": func(f *cacheFixture) {
			f.wantDNS("web", "a b")
			f.wipe("", nil)
			want(f, 2, 0)
			f.fail(errDown)
			want(f, 2, 1)
		},
		"a lost token's result without instances counts as stale": func(f *cacheFixture) {
			s := f.server("")
			s.value = catalog.ServiceTags{{Name: "web"}}
			_, _, _ = f.readThrough(s, defaultRead, new(catalog.Services))
			f.wipe("", errNoToken)
			_, _, _ = f.readThrough(f, staleRead, new(catalog.Services))
			want(f, 0, 1)
		},
		"not results without available instances": func(f *cacheFixture) {
			f.list("a!")
			f.want("")
			f.fail(errDown)
			want(f, 0, 0)
		},
		"not idle results": func(f *cacheFixture) {
			f.wantThrough(mvcc.ReadOptions{Token: secret}, "a b")
			f.fail(errDown)
			time.Sleep(revalidateInterval + time.Second)
			want(f, 0, 0)
		},
	})
}
