package discovery

import (
	"strings"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv/cache"
	"github.com/muster-sd/muster/kv/mvcc"
)

// table holds the entries and all rules about them. It has neither the lock nor a Reader, so each of
// its methods is atomic.
type table struct {
	count   *Counts
	config  Config
	servers Servers
	began   time.Time
	file    *cacheFile   // nil without a data directory
	bytes   atomic.Int64 // size of all cached results

	// start and watch begin the goroutines of an entry and of a token's holds.
	start   func(*entry)
	watch   func(o *owner, token string)
	stopped func() bool

	// maxAge is zero if only [Cache.Read] uses the cache, and only for entries that it follows.
	maxAge  time.Duration
	entries map[entryKey]*entry
	owners  map[ownerKey]*owner
	// revoked holds the denials of tokens that had entries, by their hash.
	revoked *cache.Cache[ownerKey, revocation]
	// state is the latest that the servers have reported. lostAt and restoredAt are when it last had that
	// relation to the one before.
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

// keyOf returns the key of a read, unless that is too large for the cache.
func (t *table) keyOf(o mvcc.ReadOptions, q any) (entryKey, bool) {
	key := entryKey{query: queryKey(q), ownerKey: ownerKey{token: o.Token}}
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

// find returns the entry with a key, or nil.
func (t *table) find(key entryKey) *entry {
	e := t.entries[key]
	if e == nil && t.claim(key.token) {
		return t.entries[key]
	}
	return e
}

// create adds an entry without a result, or returns nil. Entries that wait for their first result evict
// no others, so a flood of queries during an outage cannot empty the cache.
func (t *table) create(key entryKey, q any) *entry {
	if entries, _ := t.capacity(); len(t.entries) >= entries+maxPending || t.stopped() {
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

// errEvicted sends the readers of a removed entry to the servers.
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

// expired reports whether an entry has been unused, or unconfirmed since it was saved, for too long.
func (t *table) expired(e *entry) bool {
	switch unused := time.Since(e.used); {
	case e.loaded && e.age() > t.maxAge:
		return true
	case e.isNeededGrants() && t.maxAge > 0:
		return false
	case e.key.hashed && e == e.owner.grants && t.metLeader: // nothing would report the revocation of this token
		return time.Since(t.began) > followFor
	case e.value != nil && !e.served().isWorthKeeping():
		return unused > emptyIdleTimeout
	case t.maxAge == 0:
		return unused > followFor
	default:
		return unused > t.maxAge
	}
}
