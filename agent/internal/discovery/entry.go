package discovery

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/kv/mvcc"
)

// answer is a server's result. Its value is shared and must not be modified.
type answer struct {
	value any
	meta  mvcc.Meta
}

// hidesAllServices reports whether a is a list of services that ACLs have left empty. Spring Cloud's health indicator
// requests one without a token. Unlike other empty results, it cannot be due to a loss of data, and is served in an outage.
func (a answer) hidesAllServices() bool {
	services, ok := a.value.(catalog.ServiceTags)
	return ok && len(services) == 0 && a.meta.Filtered
}

// isWorthKeeping reports whether a could be served in an outage.
func (a answer) isWorthKeeping() bool { return !IsEmpty(a.value) || a.hidesAllServices() }

// entryKey identifies a cache entry. The datacenter is empty for the agent's own.
type entryKey struct {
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

// entry is the cached result of one query for one token.
type entry struct {
	key   entryKey
	q     any
	owner *owner

	// answer is the last result of a server. Its value is nil until there is one.
	answer
	size      int64
	confirmed time.Time // when a server last returned it
	hold      *hold     // nil unless instances are added to it
	// Until settling, a result with a lower index may lack an instance that the hold has released.
	settleUntil time.Time

	phase phase
	// loaded is set until a server confirms a result from the file, and suspect until it confirms one
	// after a change of the token's permissions.
	loaded, suspect bool
	// err is set from a failed refresh until the next successful one.
	err     error
	removed bool

	// used is the time of the last read, and wanted that of the last one that accepts stale data.
	used, lastStaleRead time.Time
	bound               time.Duration // the MaxStale of the last [Cache.Read]
	inDNS               bool          // [Cache.Read] has served it as a discovery result

	// changed is closed and cleared after each refresh. It is nil while nothing waits for that.
	changed chan struct{}
	// interrupt makes the entry's goroutine refresh it now.
	interrupt context.CancelFunc
}

// phase says how an entry is kept up to date.
type phase int

const (
	due         phase = iota // it is confirmed as soon as possible
	current                  // a blocking query would report a change
	interrupted              // it was current until a refresh failed
	resting                  // it is revalidated from time to time
)

func (e *entry) followed() bool { return e.phase == current || e.phase == interrupted }

// fail records why an entry is no longer current. err is nil if it only has to be confirmed.
func (e *entry) fail(err error) {
	e.err = err
	if e.phase == current {
		e.phase = interrupted
		e.interrupt()
	}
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
