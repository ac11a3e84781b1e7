package state

import (
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
)

func (v *View) findReported(c *shared.Report) error {
	switch check := v.Shared.Check(c.Node, c.CheckID); {
	case check != nil && check.Definition.TTL > 0:
		return nil
	case v.SharedCheck(c.Node, c.CheckID) == nil:
		return health.UnknownCheck(c.CheckID)
	}
	return health.NoTTL(c.CheckID)
}

func (tx *Txn) reportShared(c *shared.Report) error {
	err := tx.base.findReported(c)
	if err == nil {
		tx.setSharedResult(*tx.shared().Check(c.Node, c.CheckID), c.Status, c.Output)
	}
	return err
}

// setSharedResult stores a new result of a shared node's check, and restarts the check's timers.
// The result comes from running the check, or from a client's TTL update.
func (tx *Txn) setSharedResult(c shared.Check, status health.Status, output string) {
	c.HasResult = true
	c.StartTimers(status, tx.index)
	tx.shared().SetCheck(c)
	tx.setSharedStatus(&c, status, output)
}

func (tx *Txn) setSharedStatus(c *shared.Check, status health.Status, output string) {
	row := *tx.Health().Check(c.Node, c.ID)
	row.Status, row.Output = status, output
	tx.setSharedRow(row)
}

func (tx *Txn) storeSharedResults(c *shared.Results) {
	if n := tx.shared().Node(c.Node); n == nil || n.MembersIndex != c.MembersIndex {
		return
	}
	for _, r := range c.Results {
		switch check := tx.shared().Check(c.Node, r.CheckID); {
		case check == nil || check.ModifyIndex != r.ModifyIndex:
		case r.TakenBy != "":
			next := *check
			next.TakenBy = r.TakenBy
			tx.shared().SetCheck(next)
		case r.Status == tx.Health().Check(c.Node, r.CheckID).Status && (check.HasResult || check.Definition.TTL > 0):
			tx.setSharedStatus(check, r.Status, r.Output) // only the output changed, so restart no timer
		default:
			tx.setSharedResult(*check, r.Status, r.Output)
		}
	}
}

func (tx *Txn) expireShared(c *shared.Expire) {
	for _, e := range c.Timers {
		switch check := tx.shared().Check(c.Node, e.Timer.CheckID); {
		case check == nil || !check.Runs(e.Timer):
		case e.Timer.Removal:
			tx.serviceGone(c.Node, tx.Health().Check(c.Node, check.ID).ServiceID)
		default:
			next := *check
			next.StartTimers(health.Critical, tx.index)
			next.HasResult, next.TTLSince = false, 0
			tx.shared().SetCheck(next)
			tx.setSharedStatus(check, health.Critical, e.Output)
		}
	}
}
