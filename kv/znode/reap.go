package znode

import (
	"iter"

	"github.com/muster-sd/muster/kv/mvcc"
)

// Reap is the leader's command that deletes empty containers and expired TTL nodes.
type Reap struct {
	Nodes []NodeRef `codec:"Nodes"`
}

// NodeRef names a node until its data or its list of children changes.
type NodeRef struct {
	Path  string `codec:"Path"`
	Mzxid int64  `codec:"Mzxid"`
	Pzxid int64  `codec:"Pzxid"`
}

func (n *Node) ref() NodeRef { return NodeRef{Path: n.Path, Mzxid: n.Mzxid, Pzxid: n.Pzxid} }

// HasReapCandidates reports whether any node will be reaped unless it changes. It adds the set of
// these nodes to w.
func (t *Table) HasReapCandidates(w *mvcc.Watch) bool {
	t.due.WatchPrefix("", w)
	return t.due.Len() > 0
}

// Reaps yields the commands that are due at a time in Unix milliseconds.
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
