package mvcc

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestFromMatchesSortedSlice(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	randomKey := func() string {
		key := make([]byte, r.IntN(7))
		for i := range key {
			key[i] = "\x00a\xff"[r.IntN(3)]
		}
		return string(key)
	}
	tx := New[int]().Txn(nil)
	var keys []string
	for range 500 {
		start, limit := randomKey(), 1+r.IntN(20)
		var got []string
		for key := range tx.Peek().From(start) {
			if got = append(got, key); len(got) == limit {
				break
			}
		}
		at, found := slices.BinarySearch(keys, start)
		if want := keys[at:min(at+limit, len(keys))]; !slices.Equal(got, want) {
			t.Fatalf("From(%q) = %q, want %q", start, got, want)
		}
		if !found {
			keys = slices.Insert(keys, at, start)
			tx.Set(start, 0)
		}
	}
}
