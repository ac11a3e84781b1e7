package cache

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const slot = 1000 // the size that the pool counts for each entry that fill adds

func fill(c *Cache[int, int], n int) {
	for i := range n {
		Put(c, i, i, slot-entryBytes)
	}
}

func TestPoolEvictsFromTheLargestCache(t *testing.T) {
	p := NewPool(func() int64 { return 100 * slot }, func() bool { return false })
	small, flooded := Join(p, New[int, int](1000, 0)), Join(p, New[int, int](1000, 0))
	expect := func(after string, wantSmall, wantFlooded int) {
		t.Helper()
		if Len(small) != wantSmall || Len(flooded) != wantFlooded || p.Bytes() != 100*slot {
			t.Errorf("after %s: %d and %d entries in %d bytes, want %d and %d", after, Len(small), Len(flooded), p.Bytes(), wantSmall, wantFlooded)
		}
	}
	fill(small, 10)
	fill(flooded, 900)
	expect("a flood", 10, 90)
	Put(flooded, -1, 0, 60*slot)
	expect("an oversized entry", 10, 90)
	p.Pin(50 * slot)
	expect("pinning", 10, 40)
}

func TestPoolShrinksWhileMemoryIsShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		short := false
		p := NewPool(func() int64 { return 100 * slot }, func() bool { return short })
		c := Join(p, New[int, int](1000, 0))
		for i, step := range []struct {
			short bool
			after time.Duration
			want  int
		}{{false, 0, 100}, {true, time.Second, 25}, {false, time.Second, 25}, {false, shrinkTime, 100}} {
			short = step.short
			time.Sleep(step.after)
			if fill(c, 200); Len(c) != step.want {
				t.Errorf("step %d: %d entries, want %d", i, Len(c), step.want)
			}
		}
		if p.Shrink(); Len(c) != 25 {
			t.Errorf("%d entries after Shrink, want 25", Len(c))
		}
	})
}

func TestPoolCountsConcurrentChanges(t *testing.T) {
	p := NewPool(func() int64 { return 20 * slot }, func() bool { return false })
	caches := []*Cache[int, int]{Join(p, New[int, int](15, 0)), Join(p, New[int, int](100, 0))}
	always := func(int) bool { return true }
	var workers sync.WaitGroup
	for n := range 4 {
		workers.Go(func() {
			c := caches[n%2]
			for i := range 500 {
				Delete(c, i-7*n)
				GetOrPut(c, i, always, func() int { return i })
				Resize(c, i, always, slot)
			}
		})
	}
	workers.Wait()
	if want := p.members[0].pooledBytes() + p.members[1].pooledBytes(); p.Bytes() != want || want > p.Capacity() {
		t.Errorf("the pool counts %d of %d bytes, and its caches %d", p.Bytes(), p.Capacity(), want)
	}
}
