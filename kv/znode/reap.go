package znode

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

// Reapable returns the nodes for one [Reap] at a time in Unix milliseconds.
func (t *Table) Reapable(now int64) []NodeRef {
	var refs []NodeRef
	size := 0
	for _, n := range t.due.Prefix("", nil) {
		if at, _ := n.due(); at >= now || len(refs) == maxReaped || size > maxListBytes {
			break
		}
		refs = append(refs, n.ref())
		size += len(n.Path)
	}
	return refs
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
