package local

import (
	"maps"
	"time"
)

// denial identifies a catalog write that ACLs have denied. what is "node", "service" or "check",
// and change is [registering] or [deregistering].
type denial struct{ what, change, id, reason string }

// denials counts the catalog writes that ACLs have denied. It also remembers when each denial was
// logged, so that retries do not flood the log.
type denials struct {
	count  int
	logged map[denial]time.Time
}

// add counts a denial, and reports whether the caller should log it. The same denial is logged at
// most once per [FullSyncInterval].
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

// take returns the number of denials since the last call, and resets that count. It also forgets
// the denials that were logged at least [FullSyncInterval] ago.
func (d *denials) take() (count int) {
	if d.count > 0 { // skip the scan after writes without a denial
		maps.DeleteFunc(d.logged, func(_ denial, at time.Time) bool { return time.Since(at) >= FullSyncInterval })
	}
	count, d.count = d.count, 0
	return count
}

// markDeniedUnsynced marks the entries that ACLs have denied as unsynced, so that the next push
// retries them. The agent has to poll in this way, because it is not notified when an operator
// fixes a token or policy.
//
// Retrying with a full sync would cost more: an agent that may not read its catalog entries would
// write all of them again.
func (t *table) markDeniedUnsynced() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if denied(t.nodeRejection) {
		t.nodeRejection = nil
	}
	// Leave the entries' refused flag set, so that they are still reported as rejected until a
	// write succeeds.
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
