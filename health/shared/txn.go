package shared

import (
	"cmp"
	"slices"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Txn creates the next version of a [Table]. It does not update the catalog's rows, which is the
// task of package agent/state.
type Txn struct {
	nodes        *mvcc.Txn[*Node]
	checks       *mvcc.Txn[*Check]
	replacements *mvcc.Txn[*Replacement]
	receipts     *mvcc.Txn[*Receipt]
	index        uint64
}

// Txn starts a transaction for a Raft index. It records changed rows in j.
func (t Table) Txn(j *mvcc.Journal, index uint64) *Txn {
	return &Txn{t.nodes.Txn(j), t.checks.Txn(j), t.replacements.Txn(j), t.receipts.Txn(j), index}
}

// Commit returns the next version of the table.
func (x *Txn) Commit() Table {
	return Table{x.nodes.Commit(), x.checks.Commit(), x.replacements.Commit(), x.receipts.Commit()}
}

// Notify wakes the watchers of changed rows. Only nodes and checks can be watched.
func (x *Txn) Notify() {
	x.nodes.Notify()
	x.checks.Notify()
}

// Node returns the current version of a node, or nil.
func (x *Txn) Node(name string) *Node {
	n, _ := x.nodes.Get(fold(name))
	return n
}

// Check returns the current version of a check, or nil.
func (x *Txn) Check(node, id string) *Check {
	c, _ := x.checks.Get(key(node, id))
	return c
}

// AddNode creates an empty node.
func (x *Txn) AddNode(name string) { x.nodes.Set(fold(name), &Node{Name: name, MembersIndex: x.index}) }

// DeleteNode deletes an empty node.
func (x *Txn) DeleteNode(name string) { x.nodes.Delete(fold(name)) }

// update replaces the row of a node with a copy that the function change has modified. The node
// must exist.
func (x *Txn) update(name string, change func(*Node)) {
	n := *x.Node(name)
	change(&n)
	x.nodes.Set(fold(name), &n)
}

// Join adds a member to an existing node, replacing any member with the same ID.
func (x *Txn) Join(c *Join) {
	x.update(c.Node, func(n *Node) {
		n.Members, n.MembersIndex = append(Others(n.Members, c.Member.ID), Member{c.Member.ID, c.Member.Name, x.index}), x.index
	})
}

// Leave removes a member from a node. It does nothing if the member has joined again since the
// command was created.
func (x *Txn) Leave(c *Leave) {
	if n := x.Node(c.Node); n != nil && slices.Contains(n.Members, c.Member) {
		x.update(c.Node, func(n *Node) { n.Members, n.MembersIndex = Others(n.Members, c.Member.ID), x.index })
	}
}

// InstanceAdded increments a node's count of instances.
func (x *Txn) InstanceAdded(node string) { x.update(node, func(n *Node) { n.Instances++ }) }

// InstanceReplaced stores a [Replacement], overwriting any earlier one for the same instance.
func (x *Txn) InstanceReplaced(r Replacement) { x.replacements.Set(key(r.Node, r.ServiceID), &r) }

// ForgetReplacement deletes the record of an instance's replacement.
func (x *Txn) ForgetReplacement(node, id string) { x.replacements.Delete(key(node, id)) }

// InstanceGone decrements a node's count of instances, and deletes the removed instance's
// [Replacement].
func (x *Txn) InstanceGone(node, id string) {
	x.ForgetReplacement(node, id)
	x.update(node, func(n *Node) { n.Instances-- })
}

// SetCheck writes a check.
func (x *Txn) SetCheck(c Check) {
	c.ModifyIndex = x.index
	if _, existed := x.checks.Set(key(c.Node, c.ID), &c); !existed {
		x.update(c.Node, func(n *Node) { n.Checks++ })
	}
}

// DeleteCheck deletes a check, if it exists.
func (x *Txn) DeleteCheck(node, id string) {
	if _, existed := x.checks.Delete(key(node, id)); existed {
		x.update(node, func(n *Node) { n.Checks-- })
	}
}

// AddReceipt stores a receipt.
func (x *Txn) AddReceipt(r Receipt) { x.receipts.Set(key(r.ServerID, r.ServiceID), &r) }

// DropReceipt deletes a receipt, if it exists.
func (x *Txn) DropReceipt(c *DropReceipt) { x.receipts.Delete(key(c.ServerID, c.ServiceID)) }

// Load restores a row from a snapshot or the history, or deletes it if after is nil. It returns false for rows of
// other packages.
func (x *Txn) Load(before, after any) bool {
	switch r := cmp.Or(after, before).(type) {
	case *Node:
		mvcc.Load(x.nodes, fold(r.Name), r, after != nil)
	case *Check:
		mvcc.Load(x.checks, key(r.Node, r.ID), r, after != nil)
	case *Replacement:
		mvcc.Load(x.replacements, key(r.Node, r.ServiceID), r, after != nil)
	case *Receipt:
		mvcc.Load(x.receipts, key(r.ServerID, r.ServiceID), r, after != nil)
	default:
		return false
	}
	return true
}
