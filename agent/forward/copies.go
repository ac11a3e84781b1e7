package forward

import (
	"context"
	"time"

	"github.com/muster-sd/muster/agent/internal/discovery"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// This file keeps the released names of the discovery cache, which is in package internal/discovery.

// Reader evaluates queries of the replicated state.
type Reader interface {
	Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error)
}

type (
	// Copies is the discovery cache of a client agent. It keeps the results of discovery reads and
	// the permissions of tokens up to date, and serves them while no server is available. If the
	// servers have lost data, it also "holds" the instances that they lack: it keeps adding them to
	// results until their real state is known.
	Copies discovery.Cache
	// CacheConfig configures a discovery cache.
	CacheConfig discovery.Config
	// CopyCounts holds the metrics of all discovery caches of an agent.
	CopyCounts discovery.Counts
	// HeldInstance is an instance that the agent adds to its results, because the servers may lack
	// it only due to a loss of data.
	HeldInstance discovery.HeldInstance
)

// CacheStatus describes the results that a discovery cache serves although no server confirms them.
// It is not filtered by ACLs.
type CacheStatus struct {
	// Held lists each instance or node that the cache adds to the servers' results, sorted by
	// service, node and ID.
	Held []HeldInstance
	// Stale is the number of other results that are in use but cannot be refreshed. Age is the age
	// of the oldest of them.
	Stale int
	Age   time.Duration
	// FileError is why the last attempt to save the cache failed, or nil.
	FileError error
}

// NewCopies returns an empty cache that works until ctx is done. The cache drops idle entries, is
// not saved to disk, and does not keep instances that the servers have lost.
//
// Deprecated: Use [NewDiscoveryCache].
func NewCopies(ctx context.Context, from Reader, count *CopyCounts) *Copies {
	return NewDiscoveryCache(ctx, from, count, CacheConfig{Now: time.Now})
}

// NewDiscoveryCache returns a cache that starts with the entries saved in config.Dir, if any.
// [Copies.Close] must be called before ctx is done.
func NewDiscoveryCache(ctx context.Context, from Reader, count *CopyCounts, config CacheConfig) *Copies {
	var servers discovery.Servers
	if w, ok := from.(WhileReachable); ok {
		servers = discovery.Servers{Subscribed: true, Scale: w.Servers.scaled}
	}
	return (*Copies)(discovery.New(ctx, from, servers, (*discovery.Counts)(count), discovery.Config(config)))
}

func (c *Copies) cache() *discovery.Cache { return (*discovery.Cache)(c) }

// Read serves a stale read from the cache, and keeps its result up to date from then on. It sends
// other reads to the servers.
func (c *Copies) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	return c.cache().Read(ctx, o, q)
}

// ReadThrough sends a read to the servers. For a stale read of a service or node, it adds the
// instances that the servers may have lost, and returns the cached result if the servers fail.
func (c *Copies) ReadThrough(ctx context.Context, from Reader, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	return c.cache().ReadThrough(ctx, from, o, q)
}

// ReadAliasTarget reads the services or checks that an alias check mirrors. It returns an error
// while the result may be wrong because the servers have lost data.
func (c *Copies) ReadAliasTarget(ctx context.Context, from Reader, o mvcc.ReadOptions, q any, target health.HeldTarget) (any, mvcc.Meta, error) {
	return c.cache().ReadAliasTarget(ctx, from, o, q, target)
}

// SetMaxAge applies a new value of discovery_cache_max_age. With zero, the cache stops serving
// instances that the servers have lost, and deletes its file.
func (c *Copies) SetMaxAge(maxAge time.Duration) { c.cache().SetMaxAge(maxAge) }

// Close saves the cache for the next start.
func (c *Copies) Close() { c.cache().Close() }

// Status returns the cache's current status. It returns the zero value if c is nil.
func (c *Copies) Status() CacheStatus {
	s := c.cache().Status()
	out := CacheStatus{Stale: s.Stale, Age: s.Age, FileError: s.FileError}
	for _, i := range s.Held {
		out.Held = append(out.Held, HeldInstance(i))
	}
	return out
}
