package storage

import (
	"cmp"
	"sync"

	"github.com/hashicorp/raft"
)

// cache keeps the most recent entries in memory, so that replication does not read the
// disk. Unlike raft.LogCache it is bounded in bytes.
type cache struct {
	raft.LogStore
	capacity int64 // in bytes

	mu          sync.RWMutex
	ring        [cacheEntries]raft.Log
	first, next uint64 // the ring holds the indexes in [first, next)
	bytes       int64
}

// NewCache returns store with a cache of its most recent entries. memoryBytes is the memory limit of the process, or zero.
func NewCache(store raft.LogStore, memoryBytes int64) raft.LogStore {
	return &cache{LogStore: store, capacity: min(cmp.Or(memoryBytes/cacheShare, cacheBytes), cacheBytes)}
}

// GetLog reads an entry.
func (c *cache) GetLog(index uint64, into *raft.Log) error {
	c.mu.RLock()
	hit := c.first <= index && index < c.next
	if hit {
		*into = c.ring[index%cacheEntries]
	}
	c.mu.RUnlock()
	if hit {
		return nil
	}
	return c.LogStore.GetLog(index, into)
}

// StoreLog appends an entry.
func (c *cache) StoreLog(entry *raft.Log) error { return c.StoreLogs([]*raft.Log{entry}) }

// StoreLogs appends entries and caches them once they are stored.
func (c *cache) StoreLogs(entries []*raft.Log) error {
	if err := c.LogStore.StoreLogs(entries); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, entry := range entries {
		if entry.Index != c.next {
			c.reset(entry.Index)
		}
		c.bytes += entrySize(entry)
		for c.first < c.next && (c.next-c.first == cacheEntries || c.bytes > c.capacity) {
			oldest := &c.ring[c.first%cacheEntries]
			c.bytes -= entrySize(oldest)
			*oldest = raft.Log{}
			c.first++
		}
		c.ring[c.next%cacheEntries] = *entry
		c.next++
	}
	return nil
}

// DeleteRange empties the cache and removes entries.
func (c *cache) DeleteRange(first, last uint64) error {
	c.mu.Lock()
	c.reset(0)
	c.mu.Unlock()
	return c.LogStore.DeleteRange(first, last)
}

func (c *cache) reset(next uint64) {
	clear(c.ring[:])
	c.first, c.next, c.bytes = next, next, 0
}
