package znode

import (
	"fmt"
	"iter"
	"strings"

	"github.com/muster-sd/muster/kv/imports"
)

// Within reports whether a path is root or below it.
func Within(path, root string) bool {
	rest, ok := strings.CutPrefix(path, root)
	return ok && (rest == "" || rest[0] == '/' || root == "/")
}

// importedSubtree returns the root of the subtree that is being imported, or "".
func (c *Counter) importedSubtree() string {
	if c.Import == nil {
		return ""
	}
	return c.Import.Root
}

func (c *Counter) blocks(path string) bool {
	root := c.importedSubtree()
	return root != "" && Within(path, root)
}

// ImportedSubtree returns the root of the subtree that an import has closed to clients, or "".
func (t *Table) ImportedSubtree() string { return t.counter.importedSubtree() }

// Blocked reports whether path is in the subtree that is being imported. To clients, such a path
// does not exist, and they cannot create it.
func (t *Table) Blocked(path string) bool { return t.counter.blocks(path) }

// visible returns n as clients see it while a subtree is being imported. It returns nil for a node
// in that subtree. For the subtree's parent, it returns a copy that does not count the subtree's
// root as a child. find must return the node at a path, or nil.
func (c *Counter) visible(n *Node, find func(path string) *Node) *Node {
	root := c.importedSubtree()
	switch {
	case root == "" || n == nil:
	case Within(n.Path, root):
		return nil
	case n.Path == Parent(root) && find(root) != nil:
		parent := *n
		parent.NumChildren, parent.Sequence = n.NumChildren-1, n.Sequence-1
		return &parent
	}
	return n
}

// Visible is like [Table.Node], but hides the subtree that is being imported.
func (t *Table) Visible(path string) *Node { return t.counter.visible(t.Node(path), t.Node) }

// VisibleChildren is like [Table.ChildrenOf], but hides the subtree that is being imported.
func (t *Table) VisibleChildren(n *Node) iter.Seq[*Node] {
	return func(yield func(*Node) bool) {
		for child := range t.ChildrenOf(n) {
			if child = t.counter.visible(child, t.Node); child != nil && !yield(child) {
				return
			}
		}
	}
}

// VisibleDescendants is like [Table.Descendants], but does not count the subtree that is being
// imported.
func (t *Table) VisibleDescendants(n *Node) int {
	count := t.Descendants(t.Node(n.Path))
	if root := t.Node(t.ImportedSubtree()); t.ImportedSubtree() != "" && root != nil && Within(root.Path, n.Path) {
		count -= 1 + t.Descendants(root)
	}
	return count
}

// importRefusal returns the error code for op if the running import of a subtree prevents it, and
// otherwise OK. It never returns a code that asks for a retry, because clients would treat such a
// code as a lost connection.
func (x *Txn) importRefusal(op *Op) Code {
	root, path := x.counter.importedSubtree(), op.Path
	if root == "" {
		return OK
	}
	if op.Sequential {
		path += x.nextSuffix(path)
	}
	switch {
	case op.Verb == Create && path == root:
		return NoAuth
	case Within(path, root) || Within(op.Path, root):
		return NoNode
	case op.Verb == Delete && path == Parent(root) && path != "/" && x.node(root) != nil && x.node(path) != nil && x.node(path).NumChildren == 1:
		// The node's only child is the root of the subtree that is being imported, which clients
		// cannot see. Do not return NotEmpty, because a client's recursive deletion would find no
		// children and retry forever.
		return NoAuth
	}
	return OK
}

// checkSubtree checks that c.Root can be imported, and that all paths in c are within it.
func (c *Import) checkSubtree() error {
	if !ValidPath(c.Root) || c.Root == "/" || !Importable(c.Root) {
		return fmt.Errorf("cannot import the subtree %.256q: the path is invalid or reserved", c.Root)
	}
	outside := func(path string) error { return fmt.Errorf("znode %.256q is outside the subtree %.256q", path, c.Root) }
	for i := range c.Nodes {
		if !Within(c.Nodes[i].Path, c.Root) {
			return outside(c.Nodes[i].Path)
		}
	}
	for _, path := range c.Delete {
		if !Within(string(path), c.Root) {
			return outside(string(path))
		}
	}
	return nil
}

// importSubtree executes one step of the import of the subtree c.Root. Sessions stay open
// meanwhile. The events for the imported nodes are emitted when the import finishes.
func (x *Txn) importSubtree(c *Import) (err error) {
	root, parent := x.node(c.Root), x.node(Parent(c.Root))
	switch {
	case root != nil && x.counter.Import == nil && c.Action == imports.Begin:
		return fmt.Errorf("znode %.256q already exists; an import needs a path that does not", c.Root)
	case (parent == nil || parent.Owner != 0) && c.Action != imports.Abort && (x.counter.Import == nil || len(c.Nodes) > 0):
		return fmt.Errorf("znode %.256q must exist and be persistent; create it with the ACL that it needs", Parent(c.Root))
	}
	x.counter.Import, err = c.Next(x.counter.Import, root == nil)
	if err != nil {
		return err
	}
	switch c.Action {
	case imports.Copy:
		err = x.importBatch(c)
	case imports.Finish:
		x.counter.Zxid, x.counter.Import = max(x.counter.Zxid, x.counter.Import.Position), nil
	case imports.Abort:
		x.counter.Import = nil
	}
	x.nextZxid()
	finished := c.Action == imports.Finish && root != nil
	if finished {
		x.emit(NodeCreated, root)
		for _, prefix := range []string{childPrefix(c.Root), c.Root + "/"} {
			for _, n := range x.nodes.Prefix(prefix) {
				x.emit(NodeCreated, n.Row)
			}
		}
	}
	if now := x.node(c.Root); parent != nil && (finished || (root == nil) != (now == nil)) {
		old := x.node(parent.Path)
		changed := *old
		changed.Pzxid = x.counter.Zxid
		if root == nil {
			changed.Sequence++
		}
		x.stage(old, &changed)
		if finished {
			x.emit(ChildrenChanged, &changed)
		}
	}
	x.flush()
	return err
}
