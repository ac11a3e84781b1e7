// Package cache implements a concurrent cache that is bounded in entries and bytes.
package cache

import (
	"hash/maphash"
	"sync"
)

var seed = maphash.MakeSeed()

// Cache is a bounded map that many may use at once. A full one drops any entry for a
// new one: what is used often soon comes back, and reads cost no more than a map's.
type Cache[K comparable, V any] struct {
	entries int
	bytes   int
	pool    *Pool

	mu    sync.RWMutex
	items map[K]entry[V]
	used  int

	building [64]sync.Mutex // by the hash of a key
}

type entry[V any] struct {
	value V
	size  int
}

// New returns a Cache of at most so many entries, which take at most so many bytes in
// all; zero bytes is no such limit.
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

// Put keeps a value, which with its key takes so many bytes. A value that takes more
// than a quarter of the cache, or half of its pool, is not kept.
func (c *Cache[K, V]) Put(key K, value V, size int) {
	defer c.pool.trim()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.put(key, value, size)
}

// GetOrPut returns the value of a key if usable says that it can be used, and else keeps
// and returns a new one. Callers who come at once get the same one.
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

// Build returns the value of a key if usable accepts it. Otherwise it calls build, and keeps that value with its
// size. Concurrent callers wait for the first one, so build must not block.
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

// Resize notes how many bytes the value of a key takes by now, if it is still there.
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

// Len is how many values are kept.
func (c *Cache[K, V]) Len() int {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return len(c.items)
}

// put is Put; c.mu is held.
func (c *Cache[K, V]) put(key K, value V, size int) {
	c.drop(key)
	if (c.bytes > 0 && size > c.bytes/4) || int64(size) > c.pool.Capacity()/2 {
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

// drop forgets a key; c.mu is held.
func (c *Cache[K, V]) drop(key K) {
	if old, ok := c.items[key]; ok {
		c.used -= old.size
		c.pool.count(-old.size - entryBytes)
		delete(c.items, key)
	}
}
