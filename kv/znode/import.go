package znode

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/imports"
)

// Import is the command that executes one step of an import from a ZooKeeper ensemble. In Nodes, a
// parent must come before its children.
type Import struct {
	imports.Step `codec:"Step"`
	Nodes        []ImportedNode `codec:"Nodes"`
}

// ImportedNode is a persistent node of the ZooKeeper ensemble that is being imported.
type ImportedNode struct {
	Path string `codec:"Path"`
	Data []byte `codec:"Data"`
	ACL  ACL    `codec:"ACL"`
	Stat Stat   `codec:"Stat"`
}

// Importable reports whether a path may be imported. The subtree /zookeeper may not, because it
// describes the source ensemble itself.
func Importable(path string) bool { return !strings.HasPrefix(path+"/", "/zookeeper/") }

// Validate returns an error if the node cannot be imported as it is: its path is invalid or reserved,
// it is ephemeral, a zxid is too large, or its ACL cannot be stored without changing who has
// access.
func (n *ImportedNode) Validate() error {
	s := n.Stat
	switch {
	case !ValidPath(n.Path) || !Importable(n.Path):
		return fmt.Errorf("cannot import znode %.256q: the path is invalid or reserved", n.Path)
	case s.EphemeralOwner != 0:
		return fmt.Errorf("cannot import znode %.256q: it is ephemeral", n.Path)
	case max(s.Czxid, s.Mzxid, s.Pzxid) > imports.MaxPosition:
		return fmt.Errorf("cannot import znode %.256q: its zxid %d exceeds %d", n.Path, max(s.Czxid, s.Mzxid, s.Pzxid), int64(imports.MaxPosition))
	case len(n.ACL) > maxGrants:
		return fmt.Errorf("cannot import znode %.256q: its ACL has %d entries; the limit is %d", n.Path, len(n.ACL), maxGrants)
	}
	for _, g := range n.ACL {
		switch {
		case !g.valid():
			return fmt.Errorf("cannot import znode %.256q: its ACL has an unsupported %.32q entry; replace it with a world, digest, ip, sasl or x509 entry", n.Path, g.Scheme)
		case g.Scheme == SchemeDigest && strings.HasSuffix(g.ID, ":x"):
			return fmt.Errorf("cannot import znode %.256q: the source masked the digests in its ACL; authenticate with the admin permission on it, or as the superuser", n.Path)
		}
	}
	return nil
}

// Size returns the bytes that n counts against [imports.MaxBatchBytes].
func (n *ImportedNode) Size() int {
	size := len(n.Path) + len(n.Data)
	for _, g := range n.ACL {
		size += grantBytes + len(g.Scheme) + len(g.ID)
	}
	return size
}

// node returns the table row for n, with NumChildren left at zero.
func (n *ImportedNode) node() *Node {
	s := n.Stat
	row := &Node{
		Path: n.Path, Data: n.Data, ACL: n.ACL, Czxid: s.Czxid, Mzxid: s.Mzxid, Pzxid: s.Pzxid,
		Ctime: s.Ctime, Mtime: s.Mtime, Version: s.Version, Aversion: s.Aversion,
		// Cversion is the number of children created plus the number deleted, and NumChildren is
		// their difference, so half the sum is the number created. Divide as unsigned, because
		// Cversion overflows before the sequence does.
		Sequence: int32(uint32(s.Cversion+s.NumChildren) / 2),
	}
	if len(n.ACL) == 0 || (len(n.ACL) == 1 && n.ACL[0] == openACL[0]) {
		row.ACL = nil
	}
	return row
}

// Item returns the name and digest by which an import compares n with a stored node.
func (n *ImportedNode) Item() imports.Item { return n.node().item() }

func (n *Node) item() imports.Item {
	text := fmt.Append(nil, n.Data == nil)
	for _, g := range n.ACL {
		text = fmt.Appendf(text, "%d%q%q", g.Perms, g.Scheme, g.ID)
	}
	return imports.Item{Name: []byte(n.Path), Created: n.Ctime, Digest: imports.Digest(n.Data, string(text),
		n.Czxid, n.Mzxid, n.Pzxid, n.Ctime, n.Mtime, int64(n.Version), int64(n.Aversion), int64(n.Sequence))}
}

// Validate validates c.
func (c *Import) Validate() error {
	size := 0
	for i := range c.Nodes {
		if err := c.Nodes[i].Validate(); err != nil {
			return err
		}
		size += c.Nodes[i].Size()
	}
	if c.Root != "" {
		if err := c.checkSubtree(); err != nil {
			return err
		}
	}
	return c.CheckBatch(len(c.Nodes), size)
}

// Importing reports whether an import has closed the store to clients.
func (t *Table) Importing() bool { return t.counter.closed() }

func (c *Counter) closed() bool { return c.Import != nil && c.Import.Root == "" }

// Import executes one step of an import. An import of the whole tree emits no node events, because
// it ends all sessions and so has nobody to notify.
func (x *Txn) Import(c *Import) (err error) {
	if c.Root != "" {
		return x.importSubtree(c)
	}
	root := x.node("/")
	x.counter.Import, err = c.Next(x.counter.Import, root.NumChildren == 1 && len(root.Data) == 0)
	if err != nil {
		return err
	}
	switch c.Action {
	case imports.Begin:
		for _, s := range x.sessions.Prefix("") {
			x.endSession(s.Row.Ref())
		}
	case imports.Copy:
		err = x.importBatch(c)
	case imports.Finish:
		x.counter.Zxid, x.counter.Import = max(x.counter.Zxid, x.counter.Import.Position), nil
	case imports.Abort:
		x.counter.Import = nil
	}
	x.nextZxid()
	x.flush()
	return err
}

func (x *Txn) importBatch(c *Import) error {
	before := x.bytes
	for i := range c.Nodes {
		n := c.Nodes[i].node()
		if x.node(Parent(n.Path)) == nil {
			return fmt.Errorf("cannot import znode %.256q before its parent", n.Path)
		}
		x.importNode(n)
		x.counter.Import.Position = max(x.counter.Import.Position, n.Czxid, n.Mzxid, n.Pzxid)
	}
	for _, path := range c.Delete {
		switch n := x.node(string(path)); {
		case n == nil || !Importable(n.Path):
		case n.Path == "/":
			x.importNode(new(*builtins[0]))
		case n.NumChildren > 0:
			return fmt.Errorf("cannot delete znode %.256q before its children", n.Path)
		default:
			x.stage(n, nil)
			x.countImported(n, -1)
		}
	}
	return c.CheckQuota("zookeeper", before, x.bytes)
}

func (x *Txn) importNode(n *Node) {
	old := x.node(n.Path)
	if old == nil {
		x.countImported(n, +1)
	} else {
		n.NumChildren = old.NumChildren
	}
	x.stage(old, n)
}

// countImported adds delta to the number of children of n's parent. Unlike countChild, it leaves
// the parent's other fields as they were imported.
func (x *Txn) countImported(n *Node, delta int32) {
	if old := x.node(Parent(n.Path)); old != nil { // a snapshot that was edited by hand may lack the parent
		parent := *old
		parent.NumChildren += delta
		x.stage(old, &parent)
	}
}

// ImportQuery asks for the [imports.Page] of persistent nodes that follows the path After.
type ImportQuery struct {
	After string `codec:"After"`
	// Root, if it is set, selects a subtree.
	Root string `codec:"Root,omitempty"`
}

// Imported returns the page that q asks for, and the Raft index of the last change to the store.
func (t *Table) Imported(q *ImportQuery, w *mvcc.Watch) (*imports.Page, uint64) {
	_, index := t.Status(w)
	return imports.NewPage(t.counter.Import, func(yield func(imports.Item, int) bool) {
		for _, n := range t.nodes.From(nodeKey(q.After) + "\x00") {
			if n.Index != 0 && n.Owner == 0 && Importable(n.Path) && Within(n.Path, cmp.Or(q.Root, "/")) && !yield(n.item(), int(n.size())) {
				return
			}
		}
	}), index
}
