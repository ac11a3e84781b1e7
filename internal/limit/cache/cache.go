// Package cache implements a concurrent cache that is bounded in entries and bytes.
package cache

import (
	"hash/maphash"
	"math"
	"sync"
)

var seed = maphash.MakeSeed()

// Cache is a bounded map that is safe for concurrent use. When it is full, it evicts arbitrary
// entries instead of tracking their use. Reads are therefore as cheap as map lookups, and a
// frequently used entry that was evicted is soon added again.
type Cache[K comparable, V any] struct {
	entries int
	bytes   int
	pool    *Pool

	mu    sync.RWMutex
	items map[K]entry[V]
	used  int

	building [64]sync.Mutex // locks for Build, selected by the key's hash
}

type entry[V any] struct {
	value V
	size  int
}

// New returns a Cache that holds at most the given number of entries and the given total size in
// bytes. If bytes is zero, the size is not limited.
func New[K comparable, V any](entries, bytes int) *Cache[K, V] {
	return &Cache[K, V]{entries: entries, bytes: bytes, items: make(map[K]entry[V])}
}

// Get returns the value of a key.
func (c *Cache[K, V]) Get(key K) (V, bool) {
	c.mu.RLock()
	e, ok := c.items[key]
	c.mu.RUnlock()
	return e.value, ok
}

// Put stores a value. size is the combined size of the key and the value in bytes. A value is not
// stored if size exceeds a quarter of the cache's byte limit, or half of its pool's capacity.
func (c *Cache[K, V]) Put(key K, value V, size int) {
	defer c.pool.trim()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.put(key, value, size)
}

// GetOrPut returns the cached value for key if usable accepts it. Otherwise it calls fresh, and
// stores and returns the result. Concurrent callers get the same value.
func (c *Cache[K, V]) GetOrPut(key K, usable func(V) bool, fresh func() V) V {
	if v, ok := c.Get(key); ok && usable(v) {
		return v
	}
	defer c.pool.trim()
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, ok := c.items[key]; ok && usable(e.value) {
		return e.value
	}
	v := fresh()
	c.put(key, v, 0)
	return v
}

// Build returns the cached value for key if usable accepts it. Otherwise it calls build, and stores
// the result with the size that build returns. Concurrent callers for the same key wait for the
// first caller's build, so build must not block.
func (c *Cache[K, V]) Build(key K, usable func(V) bool, build func() (value V, size int, err error)) (V, error) {
	if v, ok := c.Get(key); ok && usable(v) {
		return v, nil
	}
	mu := &c.building[maphash.Comparable(seed, key)%uint64(len(c.building))]
	mu.Lock()
	defer mu.Unlock()
	if v, ok := c.Get(key); ok && usable(v) {
		return v, nil
	}
	v, size, err := build()
	if err == nil {
		c.Put(key, v, size)
	}
	return v, err
}

// Resize updates the recorded size in bytes of the entry for key. It does nothing if the key is not
// cached, or if is(value) returns false for the cached value.
func (c *Cache[K, V]) Resize(key K, is func(V) bool, size int) {
	defer c.pool.trim()
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, ok := c.items[key]; ok && is(e.value) {
		c.put(key, e.value, size)
	}
}

// Delete removes a key, if present.
func (c *Cache[K, V]) Delete(key K) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.drop(key)
}

// Len returns the number of entries.
func (c *Cache[K, V]) Len() int {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return len(c.items)
}

// Largest returns the size in bytes of the largest entry that the cache stores.
func (c *Cache[K, V]) Largest() int {
	largest := int(min(c.pool.Capacity()/2, math.MaxInt))
	if c.bytes > 0 {
		return min(largest, c.bytes/4)
	}
	return largest
}

// put implements [Cache.Put]. The caller must hold c.mu.
func (c *Cache[K, V]) put(key K, value V, size int) {
	c.drop(key)
	if size > c.Largest() {
		return
	}
	for other := range c.items {
		if len(c.items) < c.entries && (c.bytes == 0 || c.used+size <= c.bytes) {
			break
		}
		c.drop(other)
	}
	c.items[key] = entry[V]{value, size}
	c.used += size
	c.pool.count(size + entryBytes)
}

// drop removes the entry for key, if there is one. The caller must hold c.mu.
func (c *Cache[K, V]) drop(key K) {
	if old, ok := c.items[key]; ok {
		c.used -= old.size
		c.pool.count(-old.size - entryBytes)
		delete(c.items, key)
	}
}
