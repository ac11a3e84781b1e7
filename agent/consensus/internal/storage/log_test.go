package storage

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/raft"
)

// The cache and the size accounting agree with the store after any sequence of changes.
func TestCacheAndSizesMatchStore(t *testing.T) {
	store := raft.NewInmemStore()
	log := &Log{LogStore: store}
	c := NewCache(log, 0).(*cache)
	random, data := rand.New(rand.NewPCG(1, 2)), make([]byte, mebi)
	first, next := uint64(1), uint64(1)
	for round := range uint64(200) {
		var err error
		switch at := first + random.Uint64N(next-first+1); {
		case at < next && round%5 == 0:
			err, first = c.DeleteRange(first, at), at+1
		case at < next && round%7 == 0:
			err, next = c.DeleteRange(at, next-1), at
		default:
			limit := 1 << random.IntN(21)
			for range random.IntN(2 * cacheEntries) {
				err = errors.Join(err, c.StoreLog(&raft.Log{Index: next, Term: round, Data: data[:random.IntN(limit)]}))
				next++
			}
		}
		if err != nil {
			t.Fatal(err)
		}
		var stored, cached int64
		for index := first - 1; index <= next; index++ {
			var got, want raft.Log
			missing := store.GetLog(index, &want)
			if err := c.GetLog(index, &got); err != missing || got.Index != want.Index || got.Term != want.Term {
				t.Fatalf("round %d: entry %d has index %d and term %d, %v", round, index, got.Index, got.Term, err)
			}
			if missing == nil {
				stored += entrySize(&want)
			}
		}
		for i := range c.ring {
			cached += int64(len(c.ring[i].Data))
		}
		if got := log.bytesBetween(0, next); got != stored || cached > cacheBytes {
			t.Fatalf("round %d: the log counts %d of %d bytes, the cache holds %d", round, got, stored, cached)
		}
	}
}

func TestCacheFollowsTheMemoryLimit(t *testing.T) {
	data := make([]byte, mebi-entryOverhead)
	for limit, want := range map[int64]int64{0: 16, 16: 1, 128: 4, 512: 16, 4096: 16} { // in MiB
		c := NewCache(raft.NewInmemStore(), limit*mebi).(*cache)
		for index := range uint64(40) {
			if err := c.StoreLog(&raft.Log{Index: index + 1, Data: data}); err != nil {
				t.Fatal(err)
			}
		}
		if c.bytes != want*mebi {
			t.Errorf("with a limit of %d MiB, the cache holds %d bytes, want %d MiB", limit, c.bytes, want)
		}
	}
}
