package local

import (
	"maps"
	"time"
)

// denial identifies a write that ACLs have denied.
type denial struct{ what, change, id, reason string }

// denials counts denied writes, and keeps their retries out of the log.
type denials struct {
	count  int
	logged map[denial]time.Time
}

// add counts a denial, and reports whether to log it. Each is logged once per [FullSyncInterval] at most.
func (d *denials) add(one denial) bool {
	d.count++
	if time.Since(d.logged[one]) < FullSyncInterval {
		return false
	}
	if d.logged == nil {
		d.logged = map[denial]time.Time{}
	}
	d.logged[one] = time.Now()
	return true
}

// take returns the number of denials since the last call, and forgets those that may be logged again.
func (d *denials) take() (count int) {
	if d.count > 0 { // other writes do not pay for the scan
		maps.DeleteFunc(d.logged, func(_ denial, at time.Time) bool { return time.Since(at) >= FullSyncInterval })
	}
	count, d.count = d.count, 0
	return count
}

// markDeniedUnsynced makes the denied entries due, because nothing announces the repair of a token or policy. A full
// sync would cost more: an agent that may not read its entries writes all of them again.
func (t *table) markDeniedUnsynced() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if denied(t.nodeRejection) {
		t.nodeRejection = nil
	}
	// The entries stay refused, so they are reported until a write succeeds.
	for id, s := range t.services {
		if s.refused && denied(s.rejection) {
			s.synced, t.touched[id] = false, true
		}
	}
	for _, c := range t.checks {
		if c.refused && denied(c.rejection) {
			c.synced, t.touched[c.row.ServiceID] = false, true
		}
	}
}
