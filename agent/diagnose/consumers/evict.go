package consumers

import (
	"slices"
	"time"
)

// gap records that the table is missing lookups of some services, because their rows were evicted
// or did not fit.
type gap struct {
	// until is the time of the latest lookup that the table lacks. The field open counts the
	// blocking queries and streams that have no row and are still running.
	until time.Duration
	open  int
}

func (g *gap) extend(until time.Duration) { g.until = max(g.until, until) }

func (t *Table) gapOf(service uint64) *gap { return &t.gaps[service%serviceBuckets] }

// reach returns for how long the table has recorded all lookups of a service without a gap. If the
// table lacks a watch of the whole catalog, that counts as a gap for every service.
func (t *Table) reach(service uint64, now time.Duration) time.Duration {
	own, all := t.gapOf(service), t.gapOf(t.catalog)
	if own.open+all.open > 0 {
		return 0
	}
	return max(0, now-max(own.until, all.until))
}

// makeRoom evicts rows if adding r would exceed one of the table's limits. It reports whether r now
// fits.
func (t *Table) makeRoom(r *row) bool {
	addressFull := func() bool { return t.perAddress[r.bucket] >= t.addressLimit }
	tableFull := func() bool { return t.rows.len() >= maxRows || t.labelBytes+r.label.size() > maxLabelBytes }
	switch {
	case !addressFull() && !tableFull():
		return true
	case r.last < t.nextEviction:
		return false
	case addressFull():
		t.evict(r.last, func(old *row) bool { return old.bucket == r.bucket })
	case t.rows.len() >= maxRows:
		t.evict(r.last, func(*row) bool { return true })
	default:
		t.evict(r.last, func(old *row) bool { return old.label != nil })
	}
	return !addressFull() && !tableFull()
}

// evict drops the least recently used 1/evictShare of the rows that match the given predicate. It
// never drops a row with a running blocking query or stream.
func (t *Table) evict(now time.Duration, selects func(*row) bool) {
	selected := 0
	times := make([]time.Duration, 0, t.rows.len())
	for _, r := range t.rows.all() {
		if selects(r) {
			if selected++; !r.isOpen() {
				times = append(times, r.last)
			}
		}
	}
	count := selected/evictShare + 1
	if len(times) < count {
		t.nextEviction, count = now+evictPause, len(times)
	}
	if count == 0 {
		return
	}
	slices.Sort(times)
	newest := times[count-1]
	ties := count - slices.Index(times, newest)
	dropped := make([]uint16, 0, count)
	for position, r := range t.rows.all() {
		if r.last > newest || (r.last == newest && ties == 0) || r.isOpen() || !selects(r) {
			continue
		}
		if r.last == newest {
			ties--
		}
		t.forget(r, now)
		dropped = append(dropped, position)
	}
	t.rows.remove(dropped)
}

// forget updates the table's counters for a row that is being evicted. It also marks the service's
// records as incomplete up to the later of two times: when the row's client was last active, and
// when that client's cached response expires.
func (t *Table) forget(r *row, now time.Duration) {
	t.gapOf(r.service).extend(max(now-t.silence(r, now), r.last+r.ttl, r.cachedUntil))
	t.perAddress[r.bucket]--
	t.labelBytes -= r.label.size()
}
