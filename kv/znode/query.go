package znode

import (
	"fmt"
	"strings"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Get is the query for one [Node], whose ACL is returned as by [Caller.Visible]. The result is
// nil if the node does not exist.
type Get struct {
	Path string `codec:"Path"`
	// Management is set by the server for a management token. Other callers can read only
	// nodes that world:anyone may read.
	Management bool `codec:"Management"`
}

// Validate validates the path. It also resets Management, which only the server may set.
func (q *Get) Validate() error {
	if q.Management {
		q.Management = false
	}
	if !ValidPath(q.Path) {
		return fmt.Errorf(`invalid znode path %.256q: it must begin with "/" and have no trailing slash, no empty, "." or ".." element and no unprintable character`, q.Path)
	}
	return nil
}

// Children is the query for a [ChildPage]. The result is nil if the parent does not exist.
type Children struct {
	Parent Get `codec:"Parent"`
	// After is the name after which the page begins.
	After string `codec:"After"`
	// Limit is the page size. The default and maximum is 10,000.
	Limit int `codec:"Limit"`
}

// ChildPage lists children in the order of their names.
type ChildPage struct {
	Children []Child `codec:"Children"`
	// Next is the value to pass as [Children.After] to get the next page. It is empty on the last
	// page.
	Next string `codec:"Next"`
}

// Child describes a node without its data and ACL.
type Child struct {
	Name string `codec:"Name"`
	Path string `codec:"Path"`
	// Kind is the result of [Node.Kind].
	Kind string `codec:"Kind"`
	Stat Stat   `codec:"Stat"`
}

// Sessions is the query for a [SessionPage].
type Sessions struct {
	// After is the ID after which the page begins.
	After int64 `codec:"After"`
	// Limit is the page size. The default and maximum is 10,000.
	Limit int `codec:"Limit"`
}

// SessionPage lists sessions in the order of their IDs.
type SessionPage struct {
	Sessions []SessionInfo `codec:"Sessions"`
	// Next is the value to pass as [Sessions.After] to get the next page. It is zero on the last
	// page.
	Next int64 `codec:"Next"`
}

// SessionInfo is a session without its password hash, and the number of its ephemeral nodes.
type SessionInfo struct {
	Session    `codec:"Session"`
	Ephemerals int `codec:"Ephemerals"`
}

// StatusQuery is the query for the [Status].
type StatusQuery struct{}

// Status summarizes a table.
type Status struct {
	// Zxid is zero if the table is unused.
	Zxid int64 `codec:"Zxid"`
	// Nodes includes the four built-in nodes.
	Nodes      int `codec:"Nodes"`
	Ephemerals int `codec:"Ephemerals"`
	Sessions   int `codec:"Sessions"`
	// Bytes is the size that counts against the quota.
	Bytes int64 `codec:"Bytes"`
	// Quota is the responding server's limit for Bytes. The table leaves it zero.
	Quota int64 `codec:"Quota,omitempty" json:",omitempty"`
	// Importing reports that an import of the whole tree is unfinished. Clients cannot use the
	// store until it ends.
	Importing bool `codec:"Importing,omitempty" json:",omitempty"`
	// ImportingPath is the root of a subtree whose import is unfinished. Only that subtree is
	// closed to clients.
	ImportingPath string `codec:"ImportingPath,omitempty" json:",omitempty"`
}

// Get returns the result of a [Get] and the Raft index of its last change.
func (t *Table) Get(q *Get, w *mvcc.Watch) (*Node, uint64, error) {
	n, ok := t.nodes.Get(nodeKey(q.Path), w)
	if !ok {
		// Deleting a node changes its parent, so the nearest ancestor's index covers the deletion.
		return nil, t.nearestAncestor(q.Path).Index, nil
	}
	caller := Caller{Management: q.Management}
	if !caller.May(n.ACL, PermRead) {
		return nil, 0, &mvcc.Error{Code: mvcc.Denied, Text: fmt.Sprintf(
			"Permission denied: the ACL of znode %q does not let world:anyone read it; use a management token or a ZooKeeper client", q.Path)}
	}
	visible := *n
	visible.ACL = caller.Visible(n.ACL)
	return &visible, n.Index, nil
}

// nearestAncestor returns the deepest existing node above a path. It descends from the root, so
// that its cost does not depend on how many missing elements the path has.
func (t *Table) nearestAncestor(path string) *Node {
	nearest := t.Node("/")
	for i := 1; i < len(path); i++ {
		if path[i] == '/' {
			n := t.Node(path[:i])
			if n == nil {
				break
			}
			nearest = n
		}
	}
	return nearest
}

// Children returns the result of a [Children] and the Raft index of its last change.
func (t *Table) Children(q *Children, w *mvcc.Watch) (*ChildPage, uint64, error) {
	parent, index, err := t.Get(&q.Parent, w)
	if parent == nil {
		return nil, index, err
	}
	page, size := &ChildPage{Children: []Child{}}, 0
	prefix := childPrefix(parent.Path)
	t.nodes.WatchPrefix(prefix, w)
	for key, n := range t.nodes.From(prefix + q.After + "\x00") {
		if !strings.HasPrefix(key, prefix) {
			break
		}
		if pageFull(len(page.Children), q.Limit) || size > maxListBytes {
			page.Next = page.Children[len(page.Children)-1].Name
			break
		}
		page.Children = append(page.Children, Child{Name: n.Name(), Path: n.Path, Kind: n.Kind(), Stat: n.Stat()})
		index, size = max(index, n.Index), size+len(n.Path)
	}
	return page, index, nil
}

// Sessions returns the result of a [Sessions] and the Raft index of its last change.
func (t *Table) Sessions(q *Sessions, w *mvcc.Watch) (*SessionPage, uint64) {
	t.sessions.WatchPrefix("", w)
	t.ephemerals.WatchPrefix("", w)
	page := &SessionPage{Sessions: []SessionInfo{}}
	for _, s := range t.sessions.From(numberKey(max(q.After, 0)) + "\x00") {
		if pageFull(len(page.Sessions), q.Limit) {
			page.Next = page.Sessions[len(page.Sessions)-1].ID
			break
		}
		info := SessionInfo{Session: *s, Ephemerals: count(t.Ephemerals(s.ID, ""))}
		info.PasswordHash = nil
		page.Sessions = append(page.Sessions, info)
	}
	return page, t.counter.SessionIndex
}

func pageFull(items, limit int) bool { return items == maxPage || (limit > 0 && items == limit) }

// Status returns the table's summary and the Raft index of its last change.
func (t *Table) Status(w *mvcc.Watch) (*Status, uint64) {
	t.counters.Get(counterKey, w)
	return &Status{
		Zxid: t.Zxid(), Nodes: t.nodes.Len(), Ephemerals: t.ephemerals.Len(), Sessions: t.sessions.Len(), Bytes: t.bytes,
		Importing: t.Importing(), ImportingPath: t.ImportedSubtree(),
	}, t.counter.Index
}
