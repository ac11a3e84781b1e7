package shared

import (
	"iter"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/text/lettercase"
)

// Table is an immutable set of shared nodes. Its rows must not be modified. [Table.Txn] creates the next version.
type Table struct {
	nodes        mvcc.Map[*Node]
	checks       mvcc.Map[*Check]       // keyed by node and check ID
	replacements mvcc.Map[*Replacement] // keyed by node and instance ID
	receipts     mvcc.Map[*Receipt]     // keyed by server ID and instance ID
}

// NewTable returns an empty table.
func NewTable() Table {
	return Table{mvcc.New[*Node](), mvcc.New[*Check](), mvcc.New[*Replacement](), mvcc.New[*Receipt]()}
}

func fold(name string) string { return lettercase.Lower(name) }

func key(node, id string) string { return fold(node) + "\x00" + id }

// Rows yields every row, ordered by type and key, until yield returns false.
func (t Table) Rows(yield func(row any) bool) bool {
	return mvcc.Each(t.nodes, yield) && mvcc.Each(t.checks, yield) && mvcc.Each(t.replacements, yield) && mvcc.Each(t.receipts, yield)
}

// Has reports whether a node is shared.
func (t Table) Has(node string) bool { return t.nodes.Len() > 0 && t.Node(node, nil) != nil }

// Node returns a node, or nil.
func (t Table) Node(name string, w *mvcc.Watch) *Node {
	n, _ := t.nodes.Get(fold(name), w)
	return n
}

// Members returns the members of a shared node, or nil if there is no such node.
func (t Table) Members(node string, w *mvcc.Watch) []Member {
	if n := t.Node(node, w); n != nil {
		return n.Members
	}
	return nil
}

// Member returns the member of a shared node whose server has the given node ID, or the zero value.
func (t Table) Member(node, id string) Member {
	for _, m := range t.Members(node, nil) {
		if m.ID == id {
			return m
		}
	}
	return Member{}
}

// Nodes returns all nodes, ordered by name.
func (t Table) Nodes(w *mvcc.Watch) []*Node { return mvcc.Collect(t.nodes, "", w) }

// Check returns a check, or nil.
func (t Table) Check(node, id string) *Check {
	c, _ := t.checks.Get(key(node, id), nil)
	return c
}

// Diff yields the old and new versions of each of a node's checks that differs between old and t,
// as [mvcc.Map.Diff] does. It also makes w watch all checks of the node.
func (t Table) Diff(old Table, node string, w *mvcc.Watch) iter.Seq2[*Check, *Check] {
	t.checks.WatchPrefix(key(node, ""), w)
	return t.checks.Diff(old.checks, key(node, ""))
}

// Replacement returns the record of the last time that a registration replaced the given instance,
// or nil.
func (t Table) Replacement(node, id string) *Replacement {
	r, _ := t.replacements.Get(key(node, id), nil)
	return r
}

// Moved reports whether there is a [Receipt] for an instance that the given server has moved to a
// shared node.
func (t Table) Moved(serverID, serviceID string) bool {
	if t.receipts.Len() == 0 {
		return false
	}
	_, ok := t.receipts.Get(key(serverID, serviceID), nil)
	return ok
}

// Receipts returns the [Receipt] of each instance that a server has moved to a shared node but not
// yet deleted locally.
func (t Table) Receipts(serverID string) []*Receipt {
	return mvcc.Collect(t.receipts, key(serverID, ""), nil)
}
