package clientcache

import (
	"fmt"
	"testing"
	"time"

	"github.com/muster-sd/muster/internal/limit/cache"
)

func TestVictim(t *testing.T) {
	const limit = 64
	type callers struct {
		tokens, results int
		unused          time.Duration
	}
	for name, c := range map[string][]callers{ // the first group's entries must be evicted
		"recent jobs, to a balancer":         {{49, 1, time.Minute}, {1, 16, 0}},
		"finished jobs, to a large balancer": {{5, 1, time.Hour}, {1, 60, 0}},
		"a flood, to tokens in use":          {{1, 17, 0}, {6, 8, time.Minute}},
		"a flood, to a few idle tokens":      {{1, 61, 0}, {2, 2, time.Hour}},
	} {
		pool := cache.NewPool(func() int64 { return limit * maxFollowedBytes / maxFollowed * followedShare }, func() bool { return false })
		table := &table{count: new(Counts), config: Config{Caches: pool}, entries: map[entryKey]*entry{}, owners: map[ownerKey]*owner{}}
		for i, group := range c {
			for n := range group.tokens * group.results {
				e := &entry{key: entryKey{query: fmt.Sprint(n), ownerKey: ownerKey{token: fmt.Sprint(i, n%group.tokens)}}}
				e.value, e.used = entriesOn("a"), time.Now().Add(-group.unused)
				table.add(e)
			}
		}
		if token := table.victim().key.token; token[0] != '0' {
			t.Errorf("%s: evicted a result of token %s", name, token)
		}
	}
}
