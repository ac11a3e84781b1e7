package forward

import (
	"context"
	"time"

	"github.com/muster-sd/muster/agent/internal/discovery"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// This file keeps the released names of the discovery cache, which is in package internal/discovery.

// Reader answers queries of the state.
type Reader interface {
	Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error)
}

type (
	// Copies is the discovery cache of a client agent. It keeps the results of discovery reads and the
	// permissions of tokens current, serves them while no server does, and holds their instances while
	// servers that have lost data catch up.
	Copies discovery.Cache
	// CacheConfig configures a discovery cache.
	CacheConfig discovery.Config
	// CopyCounts holds the metrics of all Copies of an agent.
	CopyCounts discovery.Counts
	// HeldInstance is an instance that the agent adds to its answers.
	HeldInstance discovery.HeldInstance
)

// CacheStatus describes the answers of a discovery cache that no server confirms. It is not filtered by ACLs.
type CacheStatus struct {
	// Held lists each held instance or node once, by service, node and ID.
	Held []HeldInstance
	// Stale counts the other results in use that cannot be refreshed, and Age is that of the oldest.
	Stale int
	Age   time.Duration
	// FileError is why the last attempt to save the cache failed, or nil.
	FileError error
}

// NewCopies returns an empty cache that ends with ctx. It drops idle entries, and neither holds nor saves any.
//
// Deprecated: Use [NewDiscoveryCache].
func NewCopies(ctx context.Context, from Reader, count *CopyCounts) *Copies {
	return NewDiscoveryCache(ctx, from, count, CacheConfig{Now: time.Now})
}

// NewDiscoveryCache returns a cache with the entries of its file. [Copies.Close] must be called before ctx is done.
func NewDiscoveryCache(ctx context.Context, from Reader, count *CopyCounts, config CacheConfig) *Copies {
	var servers discovery.Servers
	if w, ok := from.(WhileReachable); ok {
		servers = discovery.Servers{Subscribed: true, Scale: w.Servers.scaled}
	}
	return (*Copies)(discovery.New(ctx, from, servers, (*discovery.Counts)(count), discovery.Config(config)))
}

func (c *Copies) cache() *discovery.Cache { return (*discovery.Cache)(c) }

// Read serves stale reads from the cache, and follows their results. Other reads go to the servers.
func (c *Copies) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	return c.cache().Read(ctx, o, q)
}

// ReadThrough sends a read to the servers. A stale discovery read includes held instances, and falls back to the cache.
func (c *Copies) ReadThrough(ctx context.Context, from Reader, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	return c.cache().ReadThrough(ctx, from, o, q)
}

// ReadAliasTarget reads the target of an alias check. It fails while the result may stem from a loss of data.
func (c *Copies) ReadAliasTarget(ctx context.Context, from Reader, o mvcc.ReadOptions, q any, target health.HeldTarget) (any, mvcc.Meta, error) {
	return c.cache().ReadAliasTarget(ctx, from, o, q, target)
}

// SetMaxAge changes discovery_cache_max_age. Zero ends all holds and deletes the file.
func (c *Copies) SetMaxAge(maxAge time.Duration) { c.cache().SetMaxAge(maxAge) }

// Close saves the cache for the next start.
func (c *Copies) Close() { c.cache().Close() }

// Status returns the current status. That of a nil Copies is zero.
func (c *Copies) Status() CacheStatus {
	s := c.cache().Status()
	out := CacheStatus{Stale: s.Stale, Age: s.Age, FileError: s.FileError}
	for _, i := range s.Held {
		out.Held = append(out.Held, HeldInstance(i))
	}
	return out
}
