package mvcc

import (
	"maps"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
)

func TestDiffMatchesModel(t *testing.T) {
	random, m, serial := rand.New(rand.NewPCG(1, 2)), New[int](), 0
	key := func(keys int) string { return strconv.FormatInt(int64(random.IntN(keys)), 3) }
	for range 2000 {
		old, x := m, m.Txn(nil)
		for range random.IntN(6) {
			if serial++; random.IntN(2) == 0 {
				x.Set(key(100), serial)
			} else {
				x.Delete(key(100))
			}
		}
		m = x.Commit()
		prefix, want := strings.TrimPrefix(key(12), "0"), map[[2]int]bool{}
		for _, version := range []Map[int]{old, m} {
			for k := range version.Prefix(prefix, nil) {
				before, _ := old.Get(k, nil)
				if after, _ := m.Get(k, nil); before != after {
					want[[2]int{before, after}] = true
				}
			}
		}
		got := map[[2]int]bool{}
		for before, after := range m.Diff(old, prefix) {
			got[[2]int{before, after}] = true
		}
		if !maps.Equal(got, want) {
			t.Fatalf("below %q: got %v, want %v", prefix, got, want)
		}
	}
}
