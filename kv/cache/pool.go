package cache

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Pool is the memory that several caches share. When it is full, the largest cache drops entries, so a flood
// of one kind of result does not empty the others. A nil Pool has no limit.
type Pool struct {
	capacity  func() int64
	lowMemory func() bool

	used, pinned atomic.Int64

	mu          sync.Mutex // taken before a cache's lock
	members     []member
	checked     time.Time
	shrunkUntil time.Time
}

// member is a [Cache] of any type.
type member interface {
	pooledBytes() int64
	// evictOne drops an entry, and reports whether there was one.
	evictOne() bool
}

// NewPool returns a pool whose capacity in bytes may change. It shrinks when short reports a lack of memory.
func NewPool(capacity func() int64, lowMemory func() bool) *Pool {
	return &Pool{capacity: capacity, lowMemory: lowMemory}
}

// Join makes an unused cache a permanent member of a pool, and returns the cache. Its own limits still apply.
func (c *Cache[K, V]) Join(p *Pool) *Cache[K, V] {
	c.pool = p
	if p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.members = append(p.members, c)
	}
	return c
}

// Capacity returns the bytes that the pool may hold while memory is not short.
func (p *Pool) Capacity() int64 {
	if p == nil {
		return math.MaxInt64
	}
	return p.capacity()
}

// Bytes returns the size of all entries, including the pinned ones.
func (p *Pool) Bytes() int64 {
	if p == nil {
		return 0
	}
	return p.used.Load() + p.pinned.Load()
}

// Pin counts bytes that the pool cannot evict, or returns them if the number is negative. The caller
// must keep them within a part of the capacity.
func (p *Pool) Pin(bytes int64) {
	if p != nil {
		p.pinned.Add(bytes)
		p.trim()
	}
}

// Shrink drops most entries, and keeps the pool small for a while.
func (p *Pool) Shrink() {
	if p != nil {
		p.mu.Lock()
		p.shrunkUntil = time.Now().Add(shrinkTime)
		p.mu.Unlock()
		p.trim()
	}
}

func (p *Pool) count(bytes int) {
	if p != nil {
		p.used.Add(int64(bytes))
	}
}

// trim drops entries until the rest fits. The caller must not hold a cache's lock.
func (p *Pool) trim() {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for room := p.limit(); p.used.Load() > room; {
		largest := slices.MaxFunc(p.members, func(a, b member) int { return cmp.Compare(a.pooledBytes(), b.pooledBytes()) })
		if !largest.evictOne() {
			return
		}
	}
}

// limit returns the bytes that the members may hold now. It requires the lock.
func (p *Pool) limit() int64 {
	now := time.Now()
	if now.Sub(p.checked) >= pressureInterval {
		p.checked = now
		if p.lowMemory() {
			p.shrunkUntil = now.Add(shrinkTime)
		}
	}
	room := max(p.capacity()-p.pinned.Load(), 0)
	if now.Before(p.shrunkUntil) {
		room /= shrinkFactor
	}
	return room
}

func (c *Cache[K, V]) pooledBytes() int64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return int64(c.used + len(c.items)*entryBytes)
}

func (c *Cache[K, V]) evictOne() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key := range c.items {
		c.drop(key)
		return true
	}
	return false
}
