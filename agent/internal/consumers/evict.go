package consumers

import (
	"slices"
	"time"
)

// gap describes the lookups of some services that have no row.
type gap struct {
	// until is the time of the last one, and open the number of those that still block or stream.
	until time.Duration
	open  int
}

func (g *gap) extend(until time.Duration) { g.until = max(g.until, until) }

func (t *Table) gapOf(service uint64) *gap { return &t.gaps[service%serviceBuckets] }

// reach returns how far back the records of a service are complete. An unrecorded watch of the whole catalog
// counts for every service.
func (t *Table) reach(service uint64, now time.Duration) time.Duration {
	own, all := t.gapOf(service), t.gapOf(t.catalog)
	if own.open+all.open > 0 {
		return 0
	}
	return max(0, now-max(own.until, all.until))
}

// makeRoom evicts rows if r would exceed a limit, and reports whether it fits.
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

// evict drops the least recently used part of the selected rows, except those with an open request.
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

// forget accounts for a row that is dropped. It shortens the reach of its service to the time when its client was last known to be active.
func (t *Table) forget(r *row, now time.Duration) {
	t.gapOf(r.service).extend(max(now-t.silence(r, now), r.last+r.ttl, r.cachedUntil))
	t.perAddress[r.bucket]--
	t.labelBytes -= r.label.size()
}
