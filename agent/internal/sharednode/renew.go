package sharednode

import (
	"time"

	"github.com/muster-sd/muster/health/shared"
)

// These methods implement [replica.SharedTimers]. Each looks at the state again after it has restarted a timer,
// because a tracker forgets a timer once its expiry is applied.

// Heartbeat restarts the TTL of a member.
func (t *Timers) Heartbeat(c *shared.Join) bool {
	row := t.View().Shared.Node(c.Node, nil)
	m := row.Member(c.Member.ID)
	if m.ID == "" || m.Name != c.Member.Name {
		return false
	}
	n := t.of(row.Name)
	if n == nil {
		return true
	}
	n.heard.Store(new(time.Now()))
	return n.members.Renew(m, memberTTL) && t.View().Shared.Node(c.Node, nil).Member(m.ID) == m
}

// Report restarts the TTL of a check whose status stays the same, and defers its output. A report after an expiry is
// logged, because it replaces the cause.
func (t *Timers) Report(c *shared.Report) bool {
	v := t.View()
	row, stored := v.Shared.Check(c.Node, c.CheckID), v.Health.Check(c.Node, c.CheckID)
	t.noteReport(row, c.Status)
	if row == nil || row.TTLSince == 0 || stored.Status != c.Status || !t.restart(row, false) {
		return false
	}
	if n := t.of(row.Node); n != nil {
		n.outputs.note(row, stored, c.Output)
	}
	return true
}

// Register restarts all timers of the registration's checks.
func (t *Timers) Register(c *shared.Register) bool {
	for i := range c.Checks {
		if row := t.View().Shared.Check(c.Node, c.Checks[i].Row.ID); row == nil || !t.restart(row, true) {
			return false
		}
	}
	return true
}

// restart restarts the TTL of a check, and its removal timer if removal is set.
func (t *Timers) restart(c *shared.Check, removal bool) bool {
	n := t.of(c.Node)
	for timer, length := range countedTimers(c) {
		if n != nil && (removal || !timer.Removal) && !n.trackerOf(timer).Renew(timer, min(length, maxTimer)) {
			return false
		}
	}
	return t.View().Shared.Check(c.Node, c.ID) == c
}
