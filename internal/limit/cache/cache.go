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
//
// The operations are functions instead of methods. Every package that can reach a generic type
// through a struct field compiles all of that type's methods again, and an agent has caches of more
// than twenty types.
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
func Get[K comparable, V any](c *Cache[K, V], key K) (V, bool) {
	c.mu.RLock()
	e, ok := c.items[key]
	c.mu.RUnlock()
	return e.value, ok
}

// Put stores a value. size is the combined size of the key and the value in bytes. A value is not
// stored if size exceeds a quarter of the cache's byte limit, or half of its pool's capacity.
func Put[K comparable, V any](c *Cache[K, V], key K, value V, size int) {
	defer c.pool.trim()
	c.mu.Lock()
	defer c.mu.Unlock()
	put(c, key, value, size)
}

// GetOrPut returns the cached value for key if usable accepts it. Otherwise it calls fresh, and
// stores and returns the result. Concurrent callers get the same value.
func GetOrPut[K comparable, V any](c *Cache[K, V], key K, usable func(V) bool, fresh func() V) V {
	if v, ok := Get(c, key); ok && usable(v) {
		return v
	}
	defer c.pool.trim()
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, ok := c.items[key]; ok && usable(e.value) {
		return e.value
	}
	v := fresh()
	put(c, key, v, 0)
	return v
}

// Build returns the cached value for key if usable accepts it. Otherwise it calls build, and stores
// the result with the size that build returns. Concurrent callers for the same key wait for the
// first caller's build, so build must not block.
func Build[K comparable, V any](c *Cache[K, V], key K, usable func(V) bool, build func() (value V, size int, err error)) (V, error) {
	if v, ok := Get(c, key); ok && usable(v) {
		return v, nil
	}
	mu := &c.building[maphash.Comparable(seed, key)%uint64(len(c.building))]
	mu.Lock()
	defer mu.Unlock()
	if v, ok := Get(c, key); ok && usable(v) {
		return v, nil
	}
	v, size, err := build()
	if err == nil {
		Put(c, key, v, size)
	}
	return v, err
}

// Resize updates the recorded size in bytes of the entry for key. It does nothing if the key is not
// cached, or if is(value) returns false for the cached value.
func Resize[K comparable, V any](c *Cache[K, V], key K, is func(V) bool, size int) {
	defer c.pool.trim()
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, ok := c.items[key]; ok && is(e.value) {
		put(c, key, e.value, size)
	}
}

// Delete removes a key, if present.
func Delete[K comparable, V any](c *Cache[K, V], key K) {
	c.mu.Lock()
	defer c.mu.Unlock()
	drop(c, key)
}

// Len returns the number of entries.
func Len[K comparable, V any](c *Cache[K, V]) int {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return len(c.items)
}

// Largest returns the size in bytes of the largest entry that the cache stores.
func Largest[K comparable, V any](c *Cache[K, V]) int {
	largest := int(min(c.pool.Capacity()/2, math.MaxInt))
	if c.bytes > 0 {
		return min(largest, c.bytes/4)
	}
	return largest
}

// put implements [Put]. The caller must hold c.mu.
func put[K comparable, V any](c *Cache[K, V], key K, value V, size int) {
	drop(c, key)
	if size > Largest(c) {
		return
	}
	for other := range c.items {
		if len(c.items) < c.entries && (c.bytes == 0 || c.used+size <= c.bytes) {
			break
		}
		drop(c, other)
	}
	c.items[key] = entry[V]{value, size}
	c.used += size
	c.pool.count(size + entryBytes)
}

// drop removes the entry for key, if there is one. The caller must hold c.mu.
func drop[K comparable, V any](c *Cache[K, V], key K) {
	if old, ok := c.items[key]; ok {
		c.used -= old.size
		c.pool.count(-old.size - entryBytes)
		delete(c.items, key)
	}
}
