package clientcache

import (
	"strings"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/mvcc"
)

// table holds the cache's entries, and implements the rules for updating them. It has no access to
// the lock or to the servers, so its methods never wait, and each runs atomically under the
// caller's lock.
type table struct {
	count   *Counts
	config  Config
	servers Servers
	began   time.Time
	file    *cacheFile   // nil without a data directory
	bytes   atomic.Int64 // size of all cached results

	// start starts the goroutine that refreshes an entry. watch starts [Cache.watchHolds], which
	// decides when the cache stops serving a token's lost instances.
	start   func(*entry)
	watch   func(o *owner, token string)
	stopped func() bool

	// maxAge is discovery_cache_max_age. If it is zero, only [Cache.Read] uses the cache, and only
	// for entries that blocking queries keep up to date.
	maxAge  time.Duration
	entries map[entryKey]*entry
	owners  map[ownerKey]*owner
	// revoked holds the denials of revoked tokens that had entries, by the hash of the token.
	revoked *cache.Cache[ownerKey, revocation]
	// state is the latest state that the servers have reported. lostAt is when the cache last
	// noticed that the servers may have lost data, and restoredAt is when it last noticed a
	// snapshot restore.
	state              origin
	lostAt, restoredAt time.Time
	metLeader          bool
}

func (t *table) setMaxAge(maxAge time.Duration) {
	if maxAge == t.maxAge {
		return
	}
	t.maxAge = maxAge
	if maxAge == 0 {
		t.lostAt, t.restoredAt = time.Time{}, time.Time{}
	}
	for _, e := range t.entries {
		if maxAge == 0 && (e.hold != nil || !e.followed()) {
			t.remove(e, errEvicted)
		}
	}
	t.file.saveNow()
}

// keyOf returns the cache key of a read. It returns false if the read cannot be cached, for example
// because its key is too large.
func (t *table) keyOf(o mvcc.ReadOptions, q any) (entryKey, bool) {
	key := entryKey{query: queryKey(q), token: o.Token}
	if mvcc.IsRemote(o.Datacenter, t.config.Datacenter) {
		key.datacenter = o.Datacenter
	}
	return key, key.query != "" && len(key.query)+len(o.Token) <= maxKeyBytes
}

// capacity returns how many results the cache may hold, and their total size.
func (t *table) capacity() (entries int, bytes int64) {
	bytes = min(maxFollowedBytes, t.config.Caches.Capacity()/followedShare)
	return int(maxFollowed * bytes / maxFollowedBytes), bytes
}

func (t *table) addBytes(n int64) {
	t.bytes.Add(n)
	t.config.Caches.Pin(n)
}

// find returns the entry with the given key, or nil. It first activates any entries from the cache
// file that belong to the key's token.
func (t *table) find(key entryKey) *entry {
	e := t.entries[key]
	if e == nil && t.claim(key.token) {
		return t.entries[key]
	}
	return e
}

// create adds an entry that has no result yet, and starts to refresh it. It returns nil if there is
// no space for the entry. Entries that wait for their first result evict no others, so a flood of
// queries during an outage cannot empty the cache.
func (t *table) create(key entryKey, q any) *entry {
	if entries, _ := t.capacity(); len(t.entries) >= entries+maxPending || t.stopped() {
		return nil
	}
	// Copy the key and the query, because the caller's strings may be slices of a much larger URL,
	// which the entry would keep in memory.
	key.datacenter, key.token = strings.Clone(key.datacenter), strings.Clone(key.token)
	encoded, err := state.EncodeQuery(q)
	if err == nil {
		q, err = state.DecodeQuery(encoded)
	}
	if err != nil {
		return nil
	}
	e := &entry{key: key, q: q, used: time.Now()}
	t.add(e)
	t.start(e)
	return e
}

func (t *table) add(e *entry) {
	e.owner = t.owners[e.key.ownerKey]
	if e.owner == nil {
		e.owner = &owner{entries: map[*entry]struct{}{}}
		t.owners[e.key.ownerKey] = e.owner
	}
	if q, ok := e.q.(*acl.GrantsQuery); ok && q.Accessor == "" && e.key.datacenter == "" {
		e.owner.grants = e
	}
	t.entries[e.key], e.owner.entries[e], e.interrupt = e, struct{}{}, func() {}
	t.count.Kept.Add(1)
}

// errEvicted tells the readers that wait for an evicted entry to ask the servers instead.
var errEvicted = &mvcc.Error{Code: mvcc.NotReady, Text: "the cached result was evicted"}

// remove drops an entry. Its waiting readers get err.
func (t *table) remove(e *entry, err error) {
	if e.removed {
		return
	}
	if e.value != nil && e.served().isWorthKeeping() {
		t.file.saveSoon()
	}
	e.removed, e.hold = true, nil
	e.fail(err)
	delete(t.entries, e.key)
	if delete(e.owner.entries, e); len(e.owner.entries) == 0 {
		delete(t.owners, e.key.ownerKey)
	}
	if e.owner.grants == e {
		e.owner.grants = nil
	}
	t.count.Kept.Add(-1)
	t.addBytes(-e.size)
	e.interrupt()
	e.notify()
}

// expired reports whether an entry should be dropped, because it has not been read for too long, or
// because it comes from the cache file and no server has confirmed it within maxAge.
func (t *table) expired(e *entry) bool {
	switch unused := time.Since(e.used); {
	case e.loaded && e.age() > t.maxAge:
		return true
	case e.isNeededGrants() && t.maxAge > 0:
		return false
	case e.key.hashed && e == e.owner.grants && t.metLeader:
		// These permissions were loaded from the cache file, which has only the hash of the token.
		// The cache therefore cannot watch them, and would not learn of a revocation. Drop them
		// once the agent has run for followFor.
		return time.Since(t.began) > followFor
	case e.value != nil && !e.served().isWorthKeeping():
		return unused > emptyIdleTimeout
	case t.maxAge == 0:
		return unused > followFor
	default:
		return unused > t.maxAge
	}
}
