package znode

import (
	"iter"
	"strings"
	"time"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/imports"
)

// Counter is the single row that holds the last zxid. A table that has never been written to has no
// such row.
type Counter struct {
	Zxid int64 `codec:"Zxid"`
	// Index is the Raft index at which Zxid was assigned.
	Index uint64 `codec:"Index"`
	// SessionIndex is the Raft index of the last change to a session or to the set of its
	// ephemeral nodes.
	SessionIndex uint64 `codec:"SessionIndex"`
	// Import is the state of an unfinished import, or nil. The imported tree or subtree is closed
	// to clients while it is set.
	Import *imports.State `codec:"Import,omitempty"`
}

const counterKey = "zxid"

// Table is an immutable tree with its sessions. [Table.Txn] creates the next version.
type Table struct {
	nodes    mvcc.Map[*Node]    // keyed by nodeKey
	sessions mvcc.Map[*Session] // keyed by session ID
	counters mvcc.Map[*Counter]

	// The remaining fields are not persisted. They are derived from the three maps above.
	ephemerals mvcc.Map[*Node] // keyed by owning session, then path
	due        mvcc.Map[*Node] // nodes to reap, keyed by due time, then path
	counter    Counter
	bytes      int64
}

// NewTable returns a table that has only the built-in nodes. They are not rows until they
// change, so an unused table adds nothing to snapshots or the state hash.
func NewTable() *Table {
	nodes := mvcc.New[*Node]().Txn(nil)
	for _, n := range builtins {
		nodes.Set(nodeKey(n.Path), n)
	}
	return &Table{
		nodes: nodes.Commit(), sessions: mvcc.New[*Session](), counters: mvcc.New[*Counter](),
		ephemerals: mvcc.New[*Node](), due: mvcc.New[*Node](),
	}
}

// Rows yields every persisted row in a fixed order. It returns false if yield stopped the
// iteration.
func (t *Table) Rows(yield func(row any) bool) bool {
	for _, n := range t.nodes.Prefix("", nil) {
		if n.Index != 0 && !yield(n) {
			return false
		}
	}
	return mvcc.Each(t.sessions, yield) && mvcc.Each(t.counters, yield)
}

// InUse reports whether the table has any rows.
func (t *Table) InUse() bool { return t.counter.Zxid != 0 }

// Zxid returns the zxid of the last change.
func (t *Table) Zxid() int64 { return t.counter.Zxid }

// Bytes returns the size that counts against the quota.
func (t *Table) Bytes() int64 { return t.bytes }

// Node returns the node at a path, or nil.
func (t *Table) Node(path string) *Node {
	n, _ := t.nodes.Get(nodeKey(path), nil)
	return n
}

// WatchTree is like [Table.Node], and makes every change at or below the path wake w.
func (t *Table) WatchTree(path string, w *mvcc.Watch) *Node {
	t.nodes.WatchPrefix(childPrefix(path), w)
	t.nodes.WatchPrefix(strings.TrimSuffix(path, "/")+"/", w)
	n, _ := t.nodes.Get(nodeKey(path), w)
	return n
}

// Diff yields the nodes below a path that changed since old, as in [mvcc.Map.Diff].
func (t *Table) Diff(old *Table, path string) iter.Seq2[*Node, *Node] {
	return func(yield func(before, after *Node) bool) {
		for _, prefix := range []string{childPrefix(path), strings.TrimSuffix(path, "/") + "/"} {
			for before, after := range t.nodes.Diff(old.nodes, prefix) {
				if !yield(before, after) {
					return
				}
			}
		}
	}
}

// ChildrenOf yields the children of a node in the order of their names.
func (t *Table) ChildrenOf(n *Node) iter.Seq[*Node] {
	return values(t.nodes.Prefix(childPrefix(n.Path), nil))
}

// Descendants returns the number of nodes below a node.
func (t *Table) Descendants(n *Node) int {
	if n.Path == "/" {
		return t.nodes.Len() - 1
	}
	return int(n.NumChildren) + count(values(t.nodes.Prefix(n.Path+"/", nil)))
}

// Ephemerals yields the nodes of a session whose paths begin with prefix.
func (t *Table) Ephemerals(session int64, prefix string) iter.Seq[*Node] {
	return values(t.ephemerals.Prefix(numberKey(session)+prefix, nil))
}

// Session returns a session, or nil.
func (t *Table) Session(id int64) *Session {
	s, _ := t.sessions.Get(numberKey(id), nil)
	return s
}

// SessionTTLs yields each session with its [Session.TTL], and adds the set of sessions to w.
func (t *Table) SessionTTLs(w *mvcc.Watch) iter.Seq2[SessionRef, time.Duration] {
	return func(yield func(SessionRef, time.Duration) bool) {
		for _, s := range t.sessions.Prefix("", w) {
			if !yield(s.Ref(), s.TTL()) {
				return
			}
		}
	}
}

func values[V any](pairs iter.Seq2[string, V]) iter.Seq[V] {
	return func(yield func(V) bool) {
		pairs(func(_ string, v V) bool { return yield(v) })
	}
}

func count(nodes iter.Seq[*Node]) (n int) {
	for range nodes {
		n++
	}
	return n
}
