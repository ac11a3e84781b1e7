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
		c.Put(i, i, slot-entryBytes)
	}
}

func TestPoolEvictsFromTheLargestCache(t *testing.T) {
	p := NewPool(func() int64 { return 100 * slot }, func() bool { return false })
	small, flooded := New[int, int](1000, 0).Join(p), New[int, int](1000, 0).Join(p)
	expect := func(after string, wantSmall, wantFlooded int) {
		t.Helper()
		if small.Len() != wantSmall || flooded.Len() != wantFlooded || p.Bytes() != 100*slot {
			t.Errorf("after %s: %d and %d entries in %d bytes, want %d and %d", after, small.Len(), flooded.Len(), p.Bytes(), wantSmall, wantFlooded)
		}
	}
	fill(small, 10)
	fill(flooded, 900)
	expect("a flood", 10, 90)
	flooded.Put(-1, 0, 60*slot)
	expect("an oversized entry", 10, 90)
	p.Pin(50 * slot)
	expect("pinning", 10, 40)
}

func TestPoolShrinksWhileMemoryIsShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		short := false
		p := NewPool(func() int64 { return 100 * slot }, func() bool { return short })
		c := New[int, int](1000, 0).Join(p)
		for i, step := range []struct {
			short bool
			after time.Duration
			want  int
		}{{false, 0, 100}, {true, time.Second, 25}, {false, time.Second, 25}, {false, shrinkTime, 100}} {
			short = step.short
			time.Sleep(step.after)
			if fill(c, 200); c.Len() != step.want {
				t.Errorf("step %d: %d entries, want %d", i, c.Len(), step.want)
			}
		}
		if p.Shrink(); c.Len() != 25 {
			t.Errorf("%d entries after Shrink, want 25", c.Len())
		}
	})
}

func TestPoolCountsConcurrentChanges(t *testing.T) {
	p := NewPool(func() int64 { return 20 * slot }, func() bool { return false })
	caches := []*Cache[int, int]{New[int, int](15, 0).Join(p), New[int, int](100, 0).Join(p)}
	always := func(int) bool { return true }
	var workers sync.WaitGroup
	for n := range 4 {
		workers.Go(func() {
			c := caches[n%2]
			for i := range 500 {
				c.Delete(i - 7*n)
				c.GetOrPut(i, always, func() int { return i })
				c.Resize(i, always, slot)
			}
		})
	}
	workers.Wait()
	if want := caches[0].pooledBytes() + caches[1].pooledBytes(); p.Bytes() != want || want > p.Capacity() {
		t.Errorf("the pool counts %d of %d bytes, and its caches %d", p.Bytes(), p.Capacity(), want)
	}
}
