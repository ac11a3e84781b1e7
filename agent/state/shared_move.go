package state

import (
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/kv/mvcc"
)

func (v *View) admitMove(c *shared.Move) error {
	if c.Register.Service == nil {
		return refusal(mvcc.Invalid, "a move needs an instance")
	}
	return v.admitShared(&c.Register)
}

// moveShared registers an instance on a shared node, unless it is there already, and removes it from its server's node.
func (tx *Txn) moveShared(c *shared.Move) error {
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
		if err := tx.registerShared(r); err != nil {
			return err
		}
	case r.Service == nil || !shared.SameInstance(there, r.Service):
		return refusal(mvcc.Conflict, "an instance of the shared node has its ID, with another address or service name")
	default:
		tx.adoptResults(r)
	}
	tx.serviceGone(c.From.Name, r.ServiceID)
	tx.shared().AddReceipt(shared.Receipt{ServerID: c.From.ID, ServiceID: r.ServiceID})
	return nil
}

// adoptResults gives the good results of a duplicate to the checks that have none. If an application's reports all
// went to that server, dropping its copy would otherwise take the application out of DNS.
func (tx *Txn) adoptResults(r *shared.Register) {
	for _, own := range r.Checks {
		c := tx.shared().Check(r.Node, own.Row.ID)
		if c != nil && !c.HasResult && own.Row.Status != health.Critical && tx.Health().Check(c.Node, c.ID).ServiceID == r.ServiceID {
			tx.setSharedResult(*c, own.Row.Status, own.Row.Output)
		}
	}
}

// guardMoved refuses the sync of an instance that its server has moved to a shared node.
func (tx *Txn) guardMoved(c *health.Register) *mvcc.Error {
	if c.Service == nil || !tx.base.Shared.Moved(c.Node.ID, c.Service.ID) {
		return nil
	}
	return refusal(mvcc.Conflict, "Service ID %q has moved to a shared node", c.Service.ID)
}
