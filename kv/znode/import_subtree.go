package znode

import (
	"fmt"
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

// Blocked reports whether a path is in that subtree. Requests for it fail with [OperationTimeout].
func (t *Table) Blocked(path string) bool { return t.counter.blocks(path) }

// checkSubtree validates the paths of an import with a root.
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

// importSubtree applies an import with a root. Sessions continue, and learn of its nodes at the end.
func (x *Txn) importSubtree(c *Import) (err error) {
	root, parent := x.node(c.Root), x.node(Parent(c.Root))
	switch {
	case root != nil && x.counter.Import == nil && c.Action == imports.Begin:
		return fmt.Errorf("znode %.256q already exists; an import needs a path that does not", c.Root)
	case (parent == nil || parent.Owner != 0) && c.Action != imports.Abort && (x.counter.Import == nil || len(c.Nodes) > 0):
		return fmt.Errorf("znode %.256q must exist and be persistent; create it with the ACL that it needs", Parent(c.Root))
	}
	if x.counter.Import, err = c.Next(x.counter.Import, root == nil); err != nil {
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
		if changed.Pzxid = x.counter.Zxid; root == nil {
			changed.Sequence++
		}
		x.stage(old, &changed)
		x.emit(ChildrenChanged, &changed)
	}
	x.flush()
	return err
}
