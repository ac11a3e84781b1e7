package zookeeper

import (
	"slices"
	"strings"

	"github.com/muster-sd/muster/api/zookeeper/internal/jute"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/kv/znode"
)

// read executes a request that reads one node.
func (c *conn) read(r *jute.Request) {
	a := c.access()
	if c.denied(a.checkRead(r)) {
		c.auditDenial(a, r.Opcode, r.Path)
		c.reply(r.Header, znode.NoAuth)
		return
	}
	tree := c.beginReply(r.Header, func(tree *znode.Table) { c.watchRead(tree, a.caller, r) })
	n, code := lookup(tree, a.caller, r)
	if code != znode.OK {
		if c.endReply(code); code == znode.NoAuth {
			c.auditDenial(a, r.Opcode, r.Path)
		}
		return
	}
	defer c.auditRead(a, r)
	// Let connections share a large reply. The node's pointer identifies the reply's content,
	// because the row is replaced whenever the node's data or children change. An ACL is not
	// shared, because it may be masked for some clients.
	var key any
	size := resultSize(tree, r.Opcode, n)
	if size > memory.Small && r.Opcode != jute.GetACL {
		key = resultKey{n, r.Opcode}
	}
	c.endReplyWith(size, key, func(out *jute.Encoder) { encodeNode(out, tree, a.caller, r.Opcode, n) })
}

// resultKey identifies the result of a read, so that connections can share one encoding of it.
type resultKey struct {
	node   *znode.Node
	opcode jute.Opcode
}

// resultSize returns an upper bound on the size of a successful read.
func resultSize(tree *znode.Table, opcode jute.Opcode, n *znode.Node) int {
	size := resultOverhead
	switch opcode {
	case jute.GetData:
		size += len(n.Data)
	case jute.GetACL:
		for _, g := range n.ACL {
			size += identitySize(g.Identity)
		}
	case jute.GetChildren, jute.GetChildren2:
		for child := range tree.VisibleChildren(n) {
			size += lengthBytes + len(child.Name())
		}
	}
	return size
}

// multiRead executes a multiRead request, which holds several reads. All of them see the same
// version of the tree, and each succeeds or fails separately.
func (c *conn) multiRead(r *jute.Request) {
	a := c.access()
	denied := make([]bool, len(r.Parts))
	for i := range r.Parts {
		denied[i] = c.denied(a.checkRead(&r.Parts[i]))
	}
	tree := c.beginReply(r.Header, func(tree *znode.Table) {
		for i := range r.Parts {
			if !denied[i] {
				c.watchRead(tree, a.caller, &r.Parts[i])
			}
		}
	})
	defer c.auditMultiRead(a, tree, r.Parts, denied)
	size := resultOverhead
	for i := 0; i < len(r.Parts) && size <= maxMultiReadBytes; i++ {
		if n, code := lookup(tree, a.caller, &r.Parts[i]); !denied[i] && code == znode.OK {
			size += resultSize(tree, r.Parts[i].Opcode, n)
		} else {
			size += resultOverhead
		}
	}
	if size > maxMultiReadBytes {
		c.endReply(znode.MarshallingError)
		return
	}
	c.endReplyWith(size, nil, func(out *jute.Encoder) {
		for i := range r.Parts {
			part := &r.Parts[i]
			switch n, code := lookup(tree, a.caller, part); {
			case denied[i]:
				out.FailedPart(znode.NoAuth)
			case code != znode.OK:
				out.FailedPart(code)
			default:
				out.Part(part.Opcode)
				encodeNode(out, tree, a.caller, part.Opcode, n)
			}
		}
		out.EndParts()
	})
}

// lookup returns the node that the read request r names, and the result of checking the node's ACL.
func lookup(tree *znode.Table, caller znode.Caller, r *jute.Request) (*znode.Node, znode.Code) {
	n := tree.Visible(r.Path)
	switch {
	case r.Opcode == jute.Exists && n != nil:
		return n, znode.OK
	case r.Opcode == jute.Exists && strings.Contains(r.Path, "\x00"):
		return nil, znode.BadArguments
	case r.Opcode == jute.GetACL:
		return n, caller.Check(n, znode.PermRead|znode.PermAdmin)
	}
	return n, caller.Check(n, znode.PermRead)
}

// watchRead adds the watch that the read request r asks for, if any. Only an exists request can
// watch a node that does not exist.
func (c *conn) watchRead(tree *znode.Table, caller znode.Caller, r *jute.Request) {
	if !r.Watch {
		return
	}
	kind := watchData
	if r.Opcode == jute.GetChildren || r.Opcode == jute.GetChildren2 {
		kind = watchChildren
	}
	if _, code := lookup(tree, caller, r); code == znode.OK || (code == znode.NoNode && r.Opcode == jute.Exists) {
		c.server.hub.watches.add(c, r.Path, kind)
	}
}

// encodeNode appends the result of a successful read.
func encodeNode(out *jute.Encoder, tree *znode.Table, caller znode.Caller, opcode jute.Opcode, n *znode.Node) {
	switch opcode {
	case jute.GetData:
		out.Buffer(n.Data)
	case jute.GetACL:
		out.ACL(caller.Visible(n.ACL))
	case jute.GetChildren, jute.GetChildren2:
		out.Int(n.NumChildren)
		for child := range tree.VisibleChildren(n) {
			out.String(child.Name())
		}
	case jute.GetAllChildrenNumber:
		out.Int(int32(tree.VisibleDescendants(n)))
	}
	if opcode != jute.GetChildren && opcode != jute.GetAllChildrenNumber {
		out.Stat(n.Stat())
	}
}

// getEphemerals replies with the paths of the session's ephemeral nodes. It checks no permission,
// because the session itself created those nodes.
func (c *conn) getEphemerals(r *jute.Request) {
	prefix := r.Path
	if strings.TrimSpace(prefix) == "" {
		prefix = ""
	}
	nodes := slices.Collect(c.beginReply(r.Header, nil).Ephemerals(c.session.ID, prefix))
	size := resultOverhead
	for _, n := range nodes {
		size += lengthBytes + len(n.Path)
	}
	c.endReplyWith(size, nil, func(out *jute.Encoder) {
		out.Int(int32(len(nodes)))
		for _, n := range nodes {
			out.String(n.Path)
		}
	})
}
