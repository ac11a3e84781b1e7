package forward

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv/cache"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Reader answers queries of the state.
type Reader interface {
	Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error)
}

// Copies is the discovery cache of a client agent. It keeps the results of discovery reads and the
// permissions of tokens current, serves them while no server does, and holds their instances while
// servers that have lost data catch up. DESIGN.md describes the states of an entry.
type Copies struct {
	from   Reader
	ctx    context.Context // ends with the agent
	count  *CopyCounts
	config CacheConfig
	began  time.Time
	file   *cacheFile // nil without a data directory

	bytes atomic.Int64 // size of all cached results

	// mu guards the following fields, and those of all entries and owners.
	mu sync.Mutex
	// maxAge is zero if only [Copies.Read] uses the cache, and only for entries that it follows.
	maxAge time.Duration
	kept   map[copyKey]*entry
	owners map[ownerKey]*owner
	// revoked holds the denials of tokens that had entries, by their hash.
	revoked *cache.Cache[ownerKey, revocation]
	// generation is that of the last response from a server with a leader. lostAt is when it last changed.
	generation mvcc.Generation
	lostAt     time.Time
	metLeader  bool
}

// CacheConfig configures a discovery cache.
type CacheConfig struct {
	// Dir is the agent's data directory. If it is empty, nothing is saved.
	Dir        string
	Datacenter string
	// MaxAge is discovery_cache_max_age.
	MaxAge time.Duration
	// ACLs is set if they are enabled. If TokenTTL is positive, the down policy does not extend cached
	// permissions beyond it.
	ACLs     bool
	TokenTTL time.Duration
	// Caches is the memory that the agent's caches share. It may be nil. The entries are pinned there, because
	// they cannot be fetched again during an outage.
	Caches *cache.Pool
	// OwnTokens returns the agent's tokens that can read the catalog. It may be nil.
	OwnTokens func() []string
	// GoneNodes returns the names of the members that gossip reports as failed or left. It may be nil.
	GoneNodes func() []string
	Now       func() time.Time
	Logger    *slog.Logger
}

// copyKey identifies a cache entry. The datacenter is empty for the agent's own.
type copyKey struct {
	query, datacenter string
	ownerKey
}

// queryKey returns a text that only equal queries share, or "".
func queryKey(q any) string {
	if key, ok := state.CacheKey(q); ok { // much faster, and covers the queries of services
		return "=" + key
	}
	text, err := json.Marshal(q)
	if err != nil {
		return ""
	}
	return fmt.Sprintf("%T %s", q, text)
}

// CopyCounts holds the metrics of all Copies of an agent.
type CopyCounts struct {
	// Kept is the number of entries.
	Kept atomic.Int64
	// Fetched and Failed count refreshes, and Forgotten counts the idle entries that were dropped.
	Fetched, Failed, Forgotten atomic.Uint64
}

// entry is the cached result of one query for one token.
type entry struct {
	key   copyKey
	q     any
	owner *owner

	// answer is the last result of a server. Its value is nil until there is one.
	answer
	size      int64
	confirmed time.Time // when a server last returned it
	hold      *hold     // nil unless instances are added to it
	// Until settling, a result with a lower index may lack an instance that the hold has released.
	settling time.Time

	// current is set while a blocking query would report a change, and followed if that was so until
	// the servers failed.
	current, followed bool
	// loaded is set until a server confirms a result from the file, and suspect until it confirms one
	// after a change of the token's permissions.
	loaded, suspect bool
	// err is set from a failed refresh until the next successful one.
	err     error
	removed bool

	// used is the time of the last read, and wanted that of the last one that accepts stale data.
	used, wanted time.Time
	bound        time.Duration // the MaxStale of the last [Copies.Read]

	// changed is closed and cleared after each refresh. It is nil while nothing waits for that.
	changed chan struct{}
	// interrupt makes the entry's goroutine refresh it now. resting is set while that does not follow it.
	interrupt context.CancelFunc
	resting   bool
}

// age returns an upper bound for how long the result may have been outdated.
func (e *entry) age() time.Duration { return e.meta.LastContact + time.Since(e.confirmed) }

// served returns the result with its held instances.
func (e *entry) served() answer {
	if e.hold != nil {
		return e.hold.merged
	}
	return e.answer
}

func (e *entry) notify() {
	if e.changed != nil {
		close(e.changed)
		e.changed = nil
	}
}

// NewCopies returns an empty Copies over a Reader, which adds to count. It ends with ctx. It drops
// idle entries, and neither holds nor saves any.
func NewCopies(ctx context.Context, from Reader, count *CopyCounts) *Copies {
	return NewDiscoveryCache(ctx, from, count, CacheConfig{Now: time.Now})
}

// NewDiscoveryCache returns a Copies with the entries of its file. [Copies.Close] must be called
// before ctx is done.
func NewDiscoveryCache(ctx context.Context, from Reader, count *CopyCounts, config CacheConfig) *Copies {
	c := &Copies{
		from: from, ctx: ctx, count: count, config: config, began: time.Now(), maxAge: config.MaxAge,
		kept: map[copyKey]*entry{}, owners: map[ownerKey]*owner{}, revoked: cache.New[ownerKey, revocation](maxFollowed, 0),
	}
	if config.Dir != "" {
		c.openFile()
	}
	return c
}

// SetMaxAge changes discovery_cache_max_age. Zero ends all holds and deletes the file.
func (c *Copies) SetMaxAge(maxAge time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if maxAge == c.maxAge {
		return
	}
	if c.maxAge = maxAge; maxAge == 0 {
		c.lostAt = time.Time{}
	}
	for _, e := range c.kept {
		if c.expired(e) || maxAge == 0 && (e.hold != nil || !e.followed) {
			c.remove(e, errEvicted)
		}
	}
	c.file.saveNow()
}

// keyOf returns the key of a read, unless that is too large for the cache.
func (c *Copies) keyOf(o mvcc.ReadOptions, q any) (copyKey, bool) {
	key := copyKey{query: queryKey(q), ownerKey: ownerKey{token: o.Token}}
	if mvcc.IsRemote(o.Datacenter, c.config.Datacenter) {
		key.datacenter = o.Datacenter
	}
	return key, key.query != "" && len(key.query)+len(o.Token) <= maxSharedQuery
}

// capacity returns how many results the cache may hold, and their total size.
func (c *Copies) capacity() (entries int, bytes int64) {
	bytes = min(maxFollowedBytes, c.config.Caches.Capacity()/followedShare)
	return int(maxFollowed * bytes / maxFollowedBytes), bytes
}

func (c *Copies) addBytes(n int64) {
	c.bytes.Add(n)
	c.config.Caches.Pin(n)
}

// The following methods require the lock.

// find returns the entry with a key, or nil.
func (c *Copies) find(key copyKey) *entry {
	e := c.kept[key]
	if e == nil && c.claim(key.token) {
		return c.kept[key]
	}
	return e
}

// create adds an entry without a result, or returns nil. Entries that wait for their first result evict
// no others, so a flood of queries during an outage cannot empty the cache.
func (c *Copies) create(key copyKey, q any) *entry {
	if entries, _ := c.capacity(); len(c.kept) >= entries+maxPending || c.ctx.Err() != nil {
		return nil
	}
	// The caller's strings may be slices of a much larger URL.
	key.datacenter, key.token = strings.Clone(key.datacenter), strings.Clone(key.token)
	encoded, err := state.EncodeQuery(q)
	if err == nil {
		q, err = state.DecodeQuery(encoded)
	}
	if err != nil {
		return nil
	}
	e := &entry{key: key, q: q, used: time.Now()}
	c.add(e)
	go c.maintain(e)
	return e
}

func (c *Copies) add(e *entry) {
	if e.owner = c.owners[e.key.ownerKey]; e.owner == nil {
		e.owner = &owner{entries: map[*entry]struct{}{}}
		c.owners[e.key.ownerKey] = e.owner
	}
	if q, ok := e.q.(*acl.GrantsQuery); ok && q.Accessor == "" && e.key.datacenter == "" {
		e.owner.grants = e
	}
	c.kept[e.key], e.owner.entries[e], e.interrupt = e, struct{}{}, func() {}
	c.count.Kept.Add(1)
}

// errEvicted sends the readers of a removed entry to the servers.
var errEvicted = &mvcc.Error{Code: mvcc.NotReady, Text: "the cached result was evicted"}

// remove drops an entry. Its waiting readers get err.
func (c *Copies) remove(e *entry, err error) {
	if e.removed {
		return
	}
	if e.value != nil && !isNothing(e.served().value) {
		c.file.saveSoon()
	}
	e.removed, e.current, e.hold, e.err = true, false, nil, err
	delete(c.kept, e.key)
	if delete(e.owner.entries, e); len(e.owner.entries) == 0 {
		delete(c.owners, e.key.ownerKey)
	}
	if e.owner.grants == e {
		e.owner.grants = nil
	}
	c.count.Kept.Add(-1)
	c.addBytes(-e.size)
	e.interrupt()
	e.notify()
}

// resize records the size of an entry, and evicts entries until the cache is within its limits.
func (c *Copies) resize(e *entry, size int) {
	entries, bytes := c.capacity()
	if int64(size) > bytes/2 {
		c.remove(e, errEvicted)
		return
	}
	c.addBytes(int64(size) - e.size)
	e.size = int64(size)
	for len(c.kept) > entries || c.bytes.Load() > bytes {
		victim := c.victim()
		if victim == nil {
			return
		}
		c.remove(victim, errEvicted)
	}
}

// victim returns an empty result, or else the least recently used one. It returns nil if only the
// entries without a result exceed the limit.
func (c *Copies) victim() (oldest *entry) {
	results := 0
	for _, e := range c.kept {
		if e.value == nil {
			continue
		}
		switch results++; {
		case isNothing(e.served().value):
			return e
		case e.vouches():
		case oldest == nil || e.evictionTime().Before(oldest.evictionTime()):
			oldest = e
		}
	}
	if entries, bytes := c.capacity(); results <= entries && c.bytes.Load() <= bytes {
		return nil
	}
	return oldest
}

// evictionTime orders the entries for eviction. Permissions that are in use outlast any flood of names.
func (e *entry) evictionTime() time.Time {
	if e == e.owner.grants {
		return e.used.Add(followFor)
	}
	return e.used
}

// expired reports whether an entry has been unused, or unconfirmed since it was saved, for too long.
func (c *Copies) expired(e *entry) bool {
	switch unused := time.Since(e.used); {
	case e.loaded && e.age() > c.maxAge:
		return true
	case e.vouches() && c.maxAge > 0:
		return false
	case e.key.hashed && e == e.owner.grants && c.metLeader: // nothing would report the revocation of this token
		return time.Since(c.began) > followFor
	case e.value != nil && isNothing(e.served().value):
		return unused > followNothing
	case c.maxAge == 0:
		return unused > followFor
	default:
		return unused > c.maxAge
	}
}

// awaitRefresh releases the lock until an entry is refreshed or removed. It returns false if ctx is done or
// limit, which may be nil, fires first.
func (c *Copies) awaitRefresh(ctx context.Context, e *entry, limit <-chan time.Time) bool {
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
