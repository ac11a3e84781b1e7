package sharednode

import (
	"time"

	"github.com/muster-sd/muster/health/shared"
)

// These methods implement [replica.SharedTimers]. Each returns true if the command only restarts
// timers, and so needs no Raft log entry.
//
// Each method reads the state again after restarting a timer, to see whether the timer has just
// expired. The restart itself may not reveal that, because a [deadline.Tracker] forgets a timer
// once its expiry is applied.

// Heartbeat restarts the TTL of an existing member. It returns false if the server is not a member,
// so that the command must go through the Raft log.
func (t *Timers) Heartbeat(c *shared.Join) bool {
	table := t.Machine.View().Shared
	m := table.Member(c.Node, c.Member.ID)
	if m.ID == "" || m.Name != c.Member.Name {
		return false
	}
	n := t.of(table.Node(c.Node, nil).Name)
	if n == nil {
		return true
	}
	n.lastHeartbeat.Store(new(time.Now()))
	return n.members.Renew(m, memberTTL) && t.Machine.View().Shared.Member(c.Node, m.ID) == m
}

// Report handles an update of a TTL check whose status stays the same: it restarts the TTL, and
// defers writing the output. It returns false if the update must go through the Raft log. That
// includes any update after the TTL has expired, because the stored check must no longer name the
// expiry as its cause.
func (t *Timers) Report(c *shared.Report) bool {
	v := t.Machine.View()
	row, stored := v.Shared.Check(c.Node, c.CheckID), v.Health.Check(c.Node, c.CheckID)
	if row == nil {
		return false
	}
	t.noteReport(row, c.Status)
	if row.TTLSince == 0 || stored.Status != c.Status || !t.restart(row, false) {
		return false
	}
	if n := t.of(row.Node); n != nil {
		n.outputs.note(row, stored, c.Output)
	}
	return true
}

// Register restarts the TTL and removal timers of all checks in a repeated registration. It returns
// false if the registration must go through the Raft log.
func (t *Timers) Register(c *shared.Register) bool {
	for i := range c.Checks {
		if row := t.Machine.View().Shared.Check(c.Node, c.Checks[i].Row.ID); row == nil || !t.restart(row, true) {
			return false
		}
	}
	return true
}

// restart restarts the TTL timer of a check. If the parameter removal is true, it also restarts the
// deregistration timer. It returns false if a timer could not be restarted, or if the check has
// changed meanwhile.
func (t *Timers) restart(c *shared.Check, removal bool) bool {
	n := t.of(c.Node)
	for timer, length := range c.Timers {
		if n != nil && countsDown(c) && (removal || !timer.Removal) && !n.trackerOf(timer).Renew(timer, min(length, maxTimer)) {
			return false
		}
	}
	return t.Machine.View().Shared.Check(c.Node, c.ID) == c
}
