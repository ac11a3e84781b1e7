package clientcache

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
)

// answer is a server's result. Its value is shared and must not be modified.
type answer struct {
	value any
	meta  mvcc.Meta
}

// hidesAllServices reports whether the result is a list of services that is empty because ACLs have
// removed all of them. Spring Cloud's health indicator gets such a list, because it sends no token.
// Unlike other empty results, this list cannot be due to a loss of data, so the cache serves it
// during an outage.
func (a answer) hidesAllServices() bool {
	services, ok := a.value.(catalog.ServiceTags)
	return ok && len(services) == 0 && a.meta.Filtered
}

// isWorthKeeping reports whether the result is useful during an outage of the servers. An empty
// result normally is not, because it may be empty only as a result of lost data.
func (a answer) isWorthKeeping() bool { return !IsEmpty(a.value) || a.hidesAllServices() }

// entryKey identifies a cache entry by its query, datacenter and token. The datacenter is empty for
// the agent's own datacenter.
type entryKey struct {
	query, datacenter string
	ownerKey
}

// queryKey returns a string that is the same for two queries only if they are equal. It returns ""
// if q cannot be encoded.
func queryKey(q any) string {
	if key, ok := state.CacheKey(q); ok { // much faster than JSON, and covers service queries
		return "=" + key
	}
	text, err := json.Marshal(q)
	if err != nil {
		return ""
	}
	return fmt.Sprintf("%T %s", q, text)
}

// entry is the cached result of one query for one token.
type entry struct {
	key   entryKey
	q     any
	owner *owner

	// answer is the last result from a server. Its value is nil until the first result has arrived.
	answer
	size      int64
	confirmed time.Time // when a server last returned this result
	hold      *hold     // instances that the servers may have lost, or nil
	// settleUntil is the end of a short period after [table.reviseHold] has run, which may have
	// stopped adding a lost instance to the result. During that period, the cache rejects responses
	// with a lower index than the entry's, because a lagging server may still lack that instance.
	settleUntil time.Time

	phase phase
	// loaded is set if the result comes from the cache file. suspect is set if the token may have
	// lost the permission to read the result. Both are cleared when a server confirms the result.
	loaded, suspect bool
	// err is the error of the last refresh, or nil if that refresh succeeded.
	err     error
	removed bool

	// used is the time of the last read, and lastStaleRead is the time of the last read that
	// accepted stale data.
	used, lastStaleRead time.Time
	bound               time.Duration // the MaxStale of the last [Cache.Read]
	inDNS               bool          // [Cache.Read] has served it as a discovery result

	// changed is closed and cleared after each refresh. It is nil while nothing waits for that.
	changed chan struct{}
	// interrupt wakes the entry's goroutine from its sleep or blocking query, so that the goroutine
	// refreshes the entry now.
	interrupt context.CancelFunc
}

// phase says how an entry is kept up to date.
type phase int

const (
	due         phase = iota // a server must confirm the result as soon as possible
	current                  // a blocking query is watching for changes
	interrupted              // a refresh of a current entry has failed
	resting                  // the entry is idle, and is rarely refreshed
)

func (e *entry) followed() bool { return e.phase == current || e.phase == interrupted }

// fail records that an entry is no longer current, and makes its goroutine refresh it. err is the
// reason, or nil if nothing has failed and a server only has to confirm the result.
func (e *entry) fail(err error) {
	e.err = err
	if e.phase == current {
		e.phase = interrupted
		e.interrupt()
	}
}

// age returns an upper bound for how long the result may have been outdated.
func (e *entry) age() time.Duration { return e.meta.LastContact + time.Since(e.confirmed) }

// served returns the result that readers get: the servers' result, plus any instances that the
// cache holds because the servers may have lost them.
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
