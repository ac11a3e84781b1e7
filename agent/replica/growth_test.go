package replica

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/muster-sd/muster/agent/memory"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/mvcc"
)

// The leader has ample memory and 1 MB of data when it learns the limit of a smaller server.
func TestSmallestServerLimitsGrowth(t *testing.T) {
	for name, c := range map[string]struct {
		lowest memory.Limit
		full   bool
	}{
		"below the ceiling":       {memory.Limit{Bytes: 6e6, Source: "the cgroup"}, false},
		"just above it":           {memory.Limit{Bytes: 4.9e6, Source: "the cgroup"}, true},
		"older, larger data":      {memory.Limit{Bytes: 2e6, Source: "the cgroup"}, false},
		"older data at the limit": {memory.Limit{Bytes: 1.2e6, Source: "the cgroup"}, true},
		"a configured limit":      {memory.Limit{Bytes: 2e6, Source: memory.Configured + " of server b"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newLeader(t)
				if _, err := apply(t.Context(), s, &kv.Set{Key: "old", Value: make([]byte, 1e6)}); err != nil {
					t.Fatal(err)
				}
				s = New(s.Config)
				s.Memory = func() (own, lowest memory.Limit) { return memory.None, c.lowest }
				_, err := apply(t.Context(), s, &kv.Set{Key: "new"})
				if full := mvcc.CodeOf(err) == mvcc.DiskFull && strings.Contains(err.Error(), c.lowest.Source); full != c.full || !full && err != nil {
					t.Errorf("a new key: got %v", err)
				}
				if _, err := apply(t.Context(), s, &kv.Delete{Key: "old"}); err != nil || s.Full() != nil {
					t.Errorf("a delete: got %v, and then %v", err, s.Full())
				}
			})
		})
	}
}
