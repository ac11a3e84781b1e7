package znode

import (
	"iter"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Reap is the leader's command that deletes empty containers and expired TTL nodes.
type Reap struct {
	Nodes []NodeRef `codec:"Nodes"`
}

// NodeRef identifies a node in a particular state. It no longer matches the node once the node's
// data or its list of children has changed.
type NodeRef struct {
	Path  string `codec:"Path"`
	Mzxid int64  `codec:"Mzxid"`
	Pzxid int64  `codec:"Pzxid"`
}

func (n *Node) ref() NodeRef { return NodeRef{Path: n.Path, Mzxid: n.Mzxid, Pzxid: n.Pzxid} }

// HasReapCandidates reports whether the tree has an empty container or a childless TTL node that a
// [Reap] will delete unless the node changes first. Any change to the set of such nodes wakes w.
func (t *Table) HasReapCandidates(w *mvcc.Watch) bool {
	t.due.WatchPrefix("", w)
	return t.due.Len() > 0
}

// Reaps yields the commands that delete all nodes that are due for deletion at now, a time in Unix
// milliseconds.
func (t *Table) Reaps(now int64) iter.Seq[*Reap] {
	return func(yield func(*Reap) bool) {
		reap, size := &Reap{}, 0
		for _, n := range t.due.Prefix("", nil) {
			if at, _ := n.due(); at >= now {
				break
			}
			reap.Nodes = append(reap.Nodes, n.ref())
			if size += len(n.Path); len(reap.Nodes) == maxReaped || size > maxListBytes {
				if !yield(reap) {
					return
				}
				reap, size = &Reap{}, 0
			}
		}
		if len(reap.Nodes) > 0 {
			yield(reap)
		}
	}
}

// Reap applies a [Reap]. It skips nodes that changed after the leader selected them.
func (x *Txn) Reap(c *Reap) {
	for _, ref := range c.Nodes {
		n := x.node(ref.Path)
		if n == nil || n.ref() != ref {
			continue
		}
		if _, ok := n.due(); ok {
			x.nextZxid()
			x.remove(n)
		}
	}
	x.flush()
}
