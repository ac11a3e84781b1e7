package state

import (
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/kv/mvcc"
)

// admitMove refuses a move that would change who gets traffic.
func (v *View) admitMove(c *shared.Move) error {
	r := &c.Register
	if r.Service == nil {
		return refusal(mvcc.Invalid, "a move needs an instance")
	}
	before, after := *r.Service, *r.Service
	before.Node, after.Node = c.From.Name, r.Node
	if p, _ := v.Health.TrafficPolicy(before.Name, nil); p.Match(&before) != p.Match(&after) {
		return refusal(mvcc.Conflict, "a rule of its traffic policy names a node, so the move would change its weight")
	}
	if !slices.Equal(v.Health.DrainsOf(&before), v.Health.DrainsOf(&after)) {
		return refusal(mvcc.Conflict, "a drain names its node or the shared node, so the move would change its traffic")
	}
	// The other servers may be about to become members.
	servers, _ := v.Catalog.Instances(&catalog.Instances{Service: catalog.ServerService}, nil)
	for _, s := range servers {
		if err := v.checkShadowed(s.Node.Name, r); err != nil {
			return err
		}
	}
	return v.admitShared(r)
}

// checkShadowed refuses a new shared check that would get the reports for another instance on a server's own node.
func (v *View) checkShadowed(server string, r *shared.Register) error {
	for i := range r.Checks {
		id := r.Checks[i].Row.ID
		if own := v.Health.Check(server, id); own != nil && own.ServiceID != r.ServiceID && v.Health.Check(r.Node, id) == nil {
			return refusal(mvcc.Invalid, "Invalid check ID %q: another check on the server %q uses it; check IDs must be unique", id, server)
		}
	}
	return nil
}

// moveShared registers an instance on a shared node, unless it is there already, and removes it from its server's node.
func (tx *Txn) moveShared(c *shared.Move) (err error) {
	r := &c.Register
	if tx.base.Shared.Moved(c.From.ID, r.ServiceID) {
		return nil
	}
	if tx.Catalog().Service(c.From.Name, r.ServiceID) == nil { // a late move must not undo a deregistration
		return health.UnknownService(r.ServiceID)
	}
	for _, check := range tx.Health().ChecksOf(c.From.Name, r.ServiceID) {
		if len(tx.Sessions().LinkedTo(c.From.Name, check.ID)) > 0 {
			return refusal(mvcc.Conflict, "a session depends on its check %q", check.ID)
		}
	}
	switch there := tx.base.SharedInstance(r.Node, r.ServiceID); {
	case there == nil:
		err = tx.registerShared(r)
	case r.Service == nil || !shared.SameInstance(there, r.Service):
		err = refusal(mvcc.Conflict, "an instance of the shared node has its ID, with another address or service name")
	default:
		err = tx.mergeDuplicate(there, r.Checks)
	}
	if err != nil {
		return err
	}
	tx.serviceGone(c.From.Name, r.ServiceID)
	tx.shared().AddReceipt(shared.Receipt{ServerID: c.From.ID, ServiceID: r.ServiceID})
	return nil
}

// mergeDuplicate gives a shared instance the checks and good results that only its duplicate has, because a load
// balancer has spread the application's requests over both. It refuses if the application would leave DNS.
func (tx *Txn) mergeDuplicate(s *catalog.Service, checks []shared.NewCheck) error {
	healthy := true
	for _, own := range checks {
		row, failing := own.Row, own.Row.Status == health.Critical
		healthy = healthy && !failing
		switch c := tx.shared().Check(s.Node, row.ID); {
		case own.Definition == nil: // maintenance mode
		case c != nil && tx.Health().Check(s.Node, row.ID).ServiceID == s.ID:
			if !c.HasResult && !failing {
				tx.setSharedResult(*c, row.Status, row.Output)
			}
		case failing:
			return refusal(mvcc.Conflict, "its duplicate on the shared node lacks its critical check %q", row.ID)
		default:
			own.Row.Node, own.Row.ServiceID = s.Node, s.ID
			if err := tx.defineSharedCheck(own, false); err != nil {
				return err
			}
		}
	}
	// A failure that was reported to the shared node is the latest news. One that moved there may be outdated.
	reported := func(row *health.Check) bool {
		c := tx.shared().Check(s.Node, row.ID)
		return isCritical(row) && row.ModifyIndex > s.CreateIndex && (c == nil || c.HasResult)
	}
	rows := tx.Health().ChecksOf(s.Node, s.ID)
	if i := slices.IndexFunc(rows, isCritical); healthy && i >= 0 && !slices.ContainsFunc(rows, reported) {
		return refusal(mvcc.Conflict, "it is healthy, but the check %q of its duplicate on the shared node is critical", rows[i].ID)
	}
	return nil
}

func isCritical(c *health.Check) bool { return c.Status == health.Critical }

// deregisterInstance removes an instance. If it is shared, the members also delete their duplicates of it, which
// would otherwise move and bring it back.
func (tx *Txn) deregisterInstance(node, id string) {
	if s := tx.base.SharedInstance(node, id); s != nil {
		for _, m := range tx.base.Shared.Members(node, nil) {
			if own := tx.Catalog().Service(m.Name, id); own != nil && shared.SameInstance(s, own) {
				tx.shared().AddReceipt(shared.Receipt{ServerID: m.ID, ServiceID: id})
			}
		}
	}
	tx.serviceGone(node, id)
}

// guardMoved refuses the sync of an instance that its server has moved to a shared node.
func (tx *Txn) guardMoved(c *health.Register) *mvcc.Error {
	if c.Service == nil || !tx.base.Shared.Moved(c.Node.ID, c.Service.ID) {
		return nil
	}
	return refusal(mvcc.Conflict, "Service ID %q has moved to a shared node", c.Service.ID)
}
