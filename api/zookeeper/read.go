package zookeeper

import (
	"slices"
	"strings"

	"github.com/muster-sd/muster/api/zookeeper/internal/jute"
	"github.com/muster-sd/muster/kv/znode"
)

// read executes a request that reads one node.
func (c *conn) read(r *jute.Request) {
	a := c.access()
	if c.denied(a.checkRead(r)) {
		c.reply(r.Header, znode.NoAuth)
		return
	}
	tree := c.beginReply(r.Header, func(tree *znode.Table) { c.watchRead(tree, a.caller, r) })
	n, code := lookup(tree, a.caller, r)
	if code == znode.OK {
		c.encodeNode(tree, a.caller, r.Opcode, n)
	}
	c.endReply(code)
}

// multiRead executes reads on one version of the tree. Each has its own result.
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
	for i := range r.Parts {
		part := &r.Parts[i]
		switch n, code := lookup(tree, a.caller, part); {
		case denied[i]:
			c.out.FailedPart(znode.NoAuth)
		case code != znode.OK:
			c.out.FailedPart(code)
		default:
			c.out.Part(part.Opcode)
			c.encodeNode(tree, a.caller, part.Opcode, n)
		}
		if c.out.Len() > maxMultiReadBytes {
			c.endReply(znode.MarshallingError)
			return
		}
	}
	c.out.EndParts()
	c.endReply(znode.OK)
}

// lookup returns the node of a read and checks its ACL.
func lookup(tree *znode.Table, caller znode.Caller, r *jute.Request) (*znode.Node, znode.Code) {
	n := tree.Node(r.Path)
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

// watchRead adds the watch that a read asks for. Only exists can watch a missing node.
func (c *conn) watchRead(tree *znode.Table, caller znode.Caller, r *jute.Request) {
	if !r.Watch {
		return
	}
	kind := watchData
	if r.Opcode == jute.GetChildren || r.Opcode == jute.GetChildren2 {
		kind = watchChildren
	}
	if _, code := lookup(tree, caller, r); code == znode.OK || code == znode.NoNode && r.Opcode == jute.Exists {
		c.server.hub.watches.add(c, r.Path, kind)
	}
}

// encodeNode appends the result of a successful read.
func (c *conn) encodeNode(tree *znode.Table, caller znode.Caller, opcode jute.Opcode, n *znode.Node) {
	switch opcode {
	case jute.GetData:
		c.out.Buffer(n.Data)
	case jute.GetACL:
		c.out.ACL(caller.Visible(n.ACL))
	case jute.GetChildren, jute.GetChildren2:
		c.out.Int(n.NumChildren)
		for child := range tree.ChildrenOf(n) {
			c.out.String(child.Name())
		}
	case jute.GetAllChildrenNumber:
		c.out.Int(int32(tree.Descendants(n)))
	}
	if opcode != jute.GetChildren && opcode != jute.GetAllChildrenNumber {
		c.out.Stat(n.Stat())
	}
}

// getEphemerals needs no permission, because the session created the nodes.
func (c *conn) getEphemerals(r *jute.Request) {
	prefix := r.Path
	if strings.TrimSpace(prefix) == "" {
		prefix = ""
	}
	nodes := slices.Collect(c.beginReply(r.Header, nil).Ephemerals(c.session.ID, prefix))
	c.out.Int(int32(len(nodes)))
	for _, n := range nodes {
		c.out.String(n.Path)
	}
	c.endReply(znode.OK)
}
