package cache

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Pool is a memory budget that several caches share. When it is exceeded, entries are evicted from
// the largest cache, so a flood of entries in one cache does not empty the others. A nil Pool has
// no limit.
type Pool struct {
	capacity  func() int64
	lowMemory func() bool

	used, pinned atomic.Int64

	mu          sync.Mutex // lock order: mu before any Cache.mu
	members     []member
	checked     time.Time
	shrunkUntil time.Time
}

// member is a [Cache] of any type.
type member interface {
	pooledBytes() int64
	// evictOne removes an arbitrary entry. It returns false if the cache is empty.
	evictOne() bool
}

// NewPool returns a Pool. The function capacity returns the pool's size in bytes, which may change
// over time. The pool shrinks temporarily whenever lowMemory returns true.
func NewPool(capacity func() int64, lowMemory func() bool) *Pool {
	return &Pool{capacity: capacity, lowMemory: lowMemory}
}

// Join adds c to a pool permanently, and returns c. It must be called before the cache is used. The
// cache's own limits still apply.
func Join[K comparable, V any](p *Pool, c *Cache[K, V]) *Cache[K, V] {
	c.pool = p
	if p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.members = append(p.members, pooled[K, V]{c})
	}
	return c
}

// Capacity returns how many bytes the pool may hold when the process is not low on memory.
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

// Pin charges the pool for memory that it cannot evict. A negative number of bytes releases such
// memory. The caller must ensure that it pins only a fraction of the pool's capacity.
func (p *Pool) Pin(bytes int64) {
	if p != nil {
		p.pinned.Add(bytes)
		p.trim()
	}
}

// Shrink temporarily reduces the pool's capacity, as if the process were low on memory, and evicts
// the entries that no longer fit.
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

// limit returns how many bytes the member caches may currently hold. The caller must hold p.mu.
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

// pooled makes a cache a [member].
type pooled[K comparable, V any] struct{ *Cache[K, V] }

func (c pooled[K, V]) pooledBytes() int64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return int64(c.used + len(c.items)*entryBytes)
}

func (c pooled[K, V]) evictOne() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key := range c.items {
		drop(c.Cache, key)
		return true
	}
	return false
}
