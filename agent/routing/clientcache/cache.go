// Package clientcache is a client agent's cache of discovery results and token permissions. It serves
// them while no server is available. If the servers have lost data, it also keeps serving the
// instances that they lack. DESIGN.md describes the rules.
//
// The package uses these terms:
//
//   - The generation of the servers' state changes when the servers are replaced or recovered.
//   - To hold an instance is to add it to the servers' results, because they may have lost it.
//   - To release an instance is to stop holding it.
//   - A confirmation is the servers' statement that a held instance is really up or down.
//   - To follow an entry is to keep it up to date with a blocking query.
package clientcache

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/wallclock"
)

// Reader evaluates queries of the replicated state.
type Reader interface {
	Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error)
}

// Cache is the discovery cache. The embedded [table] has the entries and the rules for updating
// them. Cache adds the lock, the goroutines, the reads from the servers and the file. Its
// unexported methods that are called with c.mu held may release c.mu while they wait.
type Cache struct {
	from Reader
	ctx  context.Context // canceled when the agent stops

	// mu guards the table, including every cache entry and the per-token state ([owner]).
	mu sync.Mutex
	table
}

// Servers describes how the cache's [Reader] reaches the servers.
type Servers struct {
	// Subscribed is set if the Reader serves all blocking queries over one long-lived RPC (the
	// agent's subscription), instead of one RPC per query.
	Subscribed bool
	// Scaler lengthens a retry or refresh interval according to the size of the cluster. It is nil on
	// a server, which caches only the results of other datacenters.
	Scaler interface {
		Scale(time.Duration) time.Duration
	}
}

// Config configures a discovery cache.
type Config struct {
	// Dir is the agent's data directory. If it is empty, nothing is saved.
	Dir        string
	Datacenter string
	// MaxAge is the setting discovery_cache_max_age, which limits how long a result is served while
	// no server confirms it.
	MaxAge time.Duration
	// ACLs is set if ACLs are enabled. TokenTTL, if it is positive, is how long cached permissions
	// stay valid while no server confirms them. It is zero if the ACL down policy sets no such
	// limit.
	ACLs     bool
	TokenTTL time.Duration
	// Caches is the memory pool that the agent's caches share. The discovery cache's entries count
	// against the pool's limit. The pool cannot evict them, because an evicted entry could not be
	// fetched again during an outage.
	Caches *cache.Pool
	// Tokens holds the agent's tokens that can read the catalog. It is nil if ACLs are disabled, and on
	// a server.
	Tokens interface {
		DNS() string
		Agent() string
	}
	// Members lists the members that gossip reports as failed or left.
	Members interface{ GoneNames() []string }
	Clock   wallclock.Clock
	Logger  *slog.Logger
}

// Counts holds the metrics of all caches of an agent.
type Counts struct {
	// Kept is the number of entries.
	Kept atomic.Int64
	// Fetched and Failed count successful and failed refreshes. Forgotten counts the idle entries
	// that were dropped.
	Fetched, Failed, Forgotten atomic.Uint64
}

// New returns a Cache that starts with the entries saved in config.Dir, if any. [Cache.Close] must
// be called before ctx is done.
func New(ctx context.Context, from Reader, servers Servers, count *Counts, config Config) *Cache {
	c := &Cache{from: from, ctx: ctx,
		count: count, config: config, servers: servers, began: time.Now(), maxAge: config.MaxAge,
		entries: map[entryKey]*entry{}, owners: map[ownerKey]*owner{}, revoked: cache.New[ownerKey, revocation](maxFollowed, 0)}
	c.start = func(e *entry) { go c.maintain(e) }
	c.watch = func(o *owner, token string) { go c.watchHolds(o, token) }
	c.stopped = func() bool { return ctx.Err() != nil }
	if config.Dir != "" {
		c.openFile()
	}
	return c
}

// SetMaxAge applies a new value of discovery_cache_max_age. With zero, the cache stops serving
// instances that the servers have lost, and deletes its file.
func (c *Cache) SetMaxAge(maxAge time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setMaxAge(maxAge)
}

// awaitRefresh waits until an entry is refreshed or removed, and unlocks c.mu meanwhile. It returns
// false if ctx is done first, or if the timer channel fires first. The channel may be nil.
func (c *Cache) awaitRefresh(ctx context.Context, e *entry, limit <-chan time.Time) bool {
	if e.changed == nil {
		e.changed = make(chan struct{})
	}
	changed := e.changed
	c.mu.Unlock()
	defer c.mu.Lock()
	select {
	case <-changed:
		return true
	case <-limit:
	case <-ctx.Done():
	}
	return false
}
