package state

import (
	"fmt"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/mvcc"
)

// SharedInstance returns an instance, or nil if it does not exist or its node is not shared.
func (v *View) SharedInstance(node, id string) *catalog.Service {
	if !v.Shared.Has(node) {
		return nil
	}
	return v.Catalog.Instance(node, id)
}

// SharedCheck is like [View.SharedInstance] for a check.
func (v *View) SharedCheck(node, id string) *health.Check {
	if !v.Shared.Has(node) {
		return nil
	}
	return v.Health.Check(node, id)
}

func refusal(code mvcc.Code, format string, args ...any) *mvcc.Error {
	return &mvcc.Error{Code: code, Text: fmt.Sprintf(format, args...)}
}

// isShared reports whether a node is a shared node. It checks tx.base first, to avoid opening the
// shared-node table for ordinary nodes. Opening that table would prevent later entries from sharing
// the transaction during log replay.
func (tx *Txn) isShared(node string) bool {
	return tx.base.Shared.Has(node) && tx.shared().Node(node) != nil
}

// guardShared returns an error if node is a shared node, because ordinary catalog writes must not
// change such a node.
func (tx *Txn) guardShared(node string) *mvcc.Error {
	if !tx.isShared(node) {
		return nil
	}
	return refusal(mvcc.Invalid, "Node %q is a shared node: use /v1/agent/service/register at one of its members, or another node name", node)
}

// removeNode removes a node. It returns an error for a shared node that still has instances.
func (tx *Txn) removeNode(node string) error {
	if tx.isShared(node) && tx.shared().Node(node).Instances > 0 {
		return refusal(mvcc.Invalid, "The shared node %q still has instances: deregister them first", node)
	}
	tx.nodeGone(node)
	return nil
}

// checkSharedName returns an error if name cannot be used for a shared node, because an ordinary
// node has it.
func (v *View) checkSharedName(name string) error {
	if n, _ := v.Catalog.Node(&catalog.NodeQuery{Name: name}, nil); n != nil && !v.Shared.Has(name) {
		return refusal(mvcc.Conflict, "The name %q of the shared node is taken by another node: deregister that node, or change shared_node", name)
	}
	return nil
}

// sharedNode creates a shared node if necessary, and returns its name as it is stored.
func (tx *Txn) sharedNode(name string) (string, error) {
	if n := tx.shared().Node(name); n != nil {
		return n.Name, nil
	}
	if err := tx.base.checkSharedName(name); err != nil {
		return "", err
	}
	tx.Catalog().SetNode(catalog.Node{Name: name, Meta: map[string]string{shared.NodeMeta: "true"}})
	tx.shared().AddNode(name)
	return name, nil
}

func (tx *Txn) joinShared(c *shared.Join) error {
	_, err := tx.sharedNode(c.Node)
	if err == nil {
		tx.shared().Join(c)
	}
	return err
}

// admitShared checks a registration on a shared node against the limits on instances and checks. It
// also sets c.Owner to the service that currently has the instance ID, which the caller was
// authorized to replace. Applying the command fails if another service has taken the ID in the
// meantime.
func (v *View) admitShared(c *shared.Register) error {
	old, service := v.SharedInstance(c.Node, c.ServiceID), c.Service
	c.Owner = ""
	if old != nil {
		c.Owner = old.Name
	}
	if service == nil {
		if service = old; old == nil {
			return health.UnknownOwner(c.ServiceID)
		}
	}
	for _, m := range v.Shared.Members(c.Node, nil) {
		if err := v.checkShadowed(m.Name, c); err != nil {
			return err
		}
	}
	added := 0
	for i := range c.Checks {
		if v.Health.Check(c.Node, c.Checks[i].Row.ID) == nil {
			added++
		}
	}
	own := len(c.Checks)
	if !c.Replace && (old == nil || !resetsChecks(c, old)) {
		own = v.Health.CountChecks(c.Node, c.ServiceID) + added
	}
	switch n := v.Shared.Node(c.Node, nil); {
	case n != nil && old == nil && n.Instances >= shared.MaxInstances:
		return refusal(mvcc.TooLarge, "%d services exceed the limit of %d per shared node", n.Instances+1, shared.MaxInstances)
	case n != nil && added > 0 && n.Checks+added > shared.MaxChecks:
		return refusal(mvcc.TooLarge, "%d checks exceed the limit of %d per shared node", n.Checks+added, shared.MaxChecks)
	case added > 0 && own > shared.MaxInstanceChecks:
		return refusal(mvcc.TooLarge, "%d checks exceed the limit of %d per service", own, shared.MaxInstanceChecks)
	}
	return checkCopiedTags(own * QueryResultSize(service.Tags))
}

func (tx *Txn) registerShared(c *shared.Register) error {
	node, err := tx.sharedNode(c.Node)
	if err != nil {
		return err
	}
	switch old := tx.Catalog().Service(node, c.ServiceID); {
	case old == nil && c.Service == nil:
		return health.UnknownOwner(c.ServiceID)
	case old != nil && old.Name != c.Owner && (c.Service == nil || old.Name != c.Service.Name):
		return refusal(mvcc.Conflict, "Another service registered the ID %q at the same time; IDs must be unique on a shared node", c.ServiceID)
	case c.Service != nil:
		s := *c.Service
		s.Node, s.ID = node, c.ServiceID
		tx.Catalog().SetService(s)
		if old == nil {
			tx.shared().InstanceAdded(node)
			break
		}
		tx.noteReplacement(old, &s)
		if resetsChecks(c, old) {
			for _, check := range tx.Health().ChecksOf(node, s.ID) {
				tx.checkGone(node, check.ID)
			}
		}
	}
	listed := map[string]bool{health.ServiceMaintenancePrefix + c.ServiceID: true}
	for _, check := range c.Checks {
		check.Row.Node, check.Row.ServiceID, listed[check.Row.ID] = node, c.ServiceID, true
		if err := tx.defineSharedCheck(check, c.Restart); err != nil {
			return err
		}
	}
	for _, check := range tx.Health().ChecksOf(node, c.ServiceID) {
		if c.Replace && !listed[check.ID] {
			tx.checkGone(node, check.ID)
		} else {
			tx.setSharedRow(*check) // copies the instance's new name and tags
		}
	}
	return nil
}

// resetsChecks reports whether the registration c discards the checks of the existing instance old,
// because it registers a different process under the same ID.
func resetsChecks(c *shared.Register, old *catalog.Service) bool {
	return c.ResetIfMoved && c.Service != nil && !shared.SameInstance(old, c.Service)
}

// noteReplacement records a [shared.Replacement] if the instance s of a shared node has replaced
// old, a healthy instance of another process.
func (tx *Txn) noteReplacement(old, s *catalog.Service) {
	switch {
	case shared.SameInstance(old, s):
	case slices.ContainsFunc(tx.Health().ChecksOf(s.Node, s.ID), isCritical):
		tx.shared().ForgetReplacement(s.Node, s.ID)
	case catalog.SameName(old.Name, s.Name):
		tx.shared().InstanceReplaced(shared.Replacement{Node: s.Node, ServiceID: s.ID, Address: old.Address, Port: old.Port, At: tx.at})
	default:
		tx.shared().InstanceReplaced(shared.Replacement{Node: s.Node, ServiceID: s.ID, At: tx.at})
	}
}

// setSharedRow writes a check of a shared node, which is a node that several servers maintain
// together, to the health table. The check's instance must exist.
func (tx *Txn) setSharedRow(row health.Check) { _ = tx.registerCheck(row) }

// defineSharedCheck writes a check and its definition. An existing check keeps its status and output.
func (tx *Txn) defineSharedCheck(c shared.NewCheck, restart bool) error {
	row := c.Row
	if old := tx.Health().Check(row.Node, row.ID); old != nil {
		if old.ServiceID != row.ServiceID {
			return refusal(mvcc.Invalid, "Invalid check ID %q: another instance on the shared node %q uses it; check IDs must be unique there", row.ID, row.Node)
		}
		row.Status, row.Output = old.Status, old.Output
	}
	tx.setSharedRow(row)
	if c.Definition == nil {
		return nil
	}
	next := shared.Check{Node: row.Node, ID: row.ID, Definition: *c.Definition, Defined: tx.index, HasResult: c.HasResult}
	if old := tx.shared().Check(row.Node, row.ID); old != nil && old.Definition.Equal(c.Definition) {
		if !restart {
			return nil
		}
		next = *old
	}
	next.RemovalSince = 0 // a restarted application gets the full removal delay
	next.StartTimers(row.Status, tx.index)
	tx.shared().SetCheck(next)
	return nil
}

func (v *View) findDeregistered(c *shared.Deregister) error {
	switch {
	case c.OfCheck && v.SharedCheck(c.Node, c.ID) == nil:
		return health.UnknownCheck(c.ID)
	case !c.OfCheck && v.SharedInstance(c.Node, c.ID) == nil:
		return health.UnknownService(c.ID)
	}
	return nil
}

func (tx *Txn) deregisterShared(c *shared.Deregister) error {
	err := tx.base.findDeregistered(c)
	switch {
	case err != nil:
	case c.OfCheck:
		tx.checkGone(c.Node, c.ID)
	default:
		tx.deregisterInstance(c.Node, c.ID)
	}
	return err
}

func (v *View) findMaintained(c *shared.Maintain) error {
	if v.SharedInstance(c.Row.Node, c.Row.ServiceID) == nil {
		return health.UnknownService(c.Row.ServiceID)
	}
	return nil
}

func (tx *Txn) maintainShared(c *shared.Maintain) error {
	row, err := c.Row, tx.base.findMaintained(c)
	switch {
	case err != nil:
	case !c.On:
		tx.checkGone(row.Node, row.ID)
	case tx.Health().Check(row.Node, row.ID) == nil:
		row.Node = tx.shared().Node(row.Node).Name
		tx.setSharedRow(row)
	}
	return err
}
