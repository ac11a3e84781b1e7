package state

import (
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/mvcc"
)

// admitMove checks a command that moves an instance from a server's own node to a shared node. It
// refuses the move if a traffic policy or a drain would then treat the instance differently.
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
	// Look for conflicting check IDs on the nodes of all servers, not only on those of the shared
	// node's members. The other servers may be about to become members.
	servers, _ := v.Catalog.Instances(&catalog.Instances{Service: catalog.ServerService}, nil)
	for _, s := range servers {
		if err := v.checkShadowed(s.Node.Name, r); err != nil {
			return err
		}
	}
	return v.admitShared(r)
}

// checkShadowed returns an error if r adds a check to a shared node, and a check of another
// instance on the given server's own node has the same ID. The new check would receive the status
// updates that are meant for that other check.
func (v *View) checkShadowed(server string, r *shared.Register) error {
	for i := range r.Checks {
		id := r.Checks[i].Row.ID
		if own := v.Health.Check(server, id); own != nil && own.ServiceID != r.ServiceID && v.Health.Check(r.Node, id) == nil {
			return refusal(mvcc.Invalid, "Invalid check ID %q: another check on the server %q uses it; check IDs must be unique", id, server)
		}
	}
	return nil
}

// moveShared moves an instance from a server's own node to a shared node. If the shared node
// already has the same instance, the two registrations are merged.
func (tx *Txn) moveShared(c *shared.Move) (err error) {
	r := &c.Register
	if tx.base.Shared.Moved(c.From.ID, r.ServiceID) {
		return nil
	}
	if tx.Catalog().Service(c.From.Name, r.ServiceID) == nil { // a delayed move must not undo a deregistration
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

// mergeDuplicate merges the checks of a moved instance into s, which is the same instance on the
// shared node. Such duplicates arise when a load balancer spreads an application's requests over
// several servers.
//
// s gets the checks that it lacks, and the non-critical results of checks for which it has no
// result yet. mergeDuplicate returns an error if the merge would remove a healthy application from
// DNS, or if s lacks a check that is critical.
func (tx *Txn) mergeDuplicate(s *catalog.Service, checks []shared.NewCheck) error {
	healthy := true
	for _, own := range checks {
		row, failing := own.Row, own.Row.Status == health.Critical
		healthy = healthy && !failing
		switch c := tx.shared().Check(s.Node, row.ID); {
		case own.Definition == nil: // the maintenance check has no definition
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
	// reported tells whether a check's failure was reported directly to the shared node. Such a
	// failure is current, so it may take the instance out of DNS. A failure that came along when
	// the instance was moved from a server's own node may be outdated.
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

// deregisterInstance removes an instance. If the instance is on a shared node, a member server may
// still have a duplicate of it on its own node, and would later move that duplicate and so bring
// the instance back. A [shared.Receipt] makes each such member delete its duplicate instead.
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

// guardMoved refuses to register an instance on a server's own node after that instance has been
// moved to a shared node. The server's anti-entropy sync could otherwise recreate it.
func (tx *Txn) guardMoved(c *health.Register) *mvcc.Error {
	if c.Service == nil || !tx.base.Shared.Moved(c.Node.ID, c.Service.ID) {
		return nil
	}
	return refusal(mvcc.Conflict, "Service ID %q has moved to a shared node", c.Service.ID)
}
