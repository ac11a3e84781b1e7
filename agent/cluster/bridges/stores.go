package bridges

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/znode"
)

// entry is an etcd key or a znode without children.
type entry struct {
	path  string
	data  []byte
	owner int64 // the lease or session, or zero
}

func (e entry) name() string { return e.path[strings.LastIndexByte(e.path, '/')+1:] }

// row identifies one version of a znode or an etcd key by its pointer. That works because the
// stores never modify a row.
type row struct {
	node *znode.Node
	key  *etcd.Version
}

// translation is a result of [translate].
type translation struct {
	*instance
	err error
}

// storeSource reads the etcd or ZooKeeper store.
type storeSource struct {
	// previous caches the registrations that the last scan has parsed, so that the next scan has to
	// parse only the znodes or keys that have changed.
	previous, translated map[row]translation
}

func (*storeSource) watch(s *scan, w *mvcc.Watch) error {
	importing := s.view.Etcd.Importing()
	if _, ok := formats[s.Format]; !ok {
		return fmt.Errorf("the leader's version does not support the format %q", s.Format)
	} else if s.Format == bridge.GRPC {
		s.view.Etcd.Watch(etcd.PrefixSpan(s.Prefix()), w)
	} else {
		s.view.Znodes.WatchTree(path.Clean(s.Path), w)
		importing = s.view.Znodes.Importing()
	}
	if importing {
		return errors.New("an import into its store is in progress")
	}
	return nil
}

func (*storeSource) check(*scan, *wanted) error { return nil }

func (src *storeSource) scan(s *scan) {
	src.translated = make(map[row]translation, len(src.previous))
	if s.Format == bridge.GRPC {
		for v := range s.view.Etcd.Current(etcd.PrefixSpan(s.Prefix())) {
			src.add(s, row{key: v}, entry{v.Key, v.Value, v.Lease})
		}
	} else if root := s.view.Znodes.Visible(path.Clean(s.Path)); root != nil {
		src.walk(s, root, true)
	}
	src.previous, src.translated = src.translated, nil
}

func (src *storeSource) update(s *scan, old *state.View, to *wanted) bool {
	if s.Format == bridge.GRPC {
		for before, after := range s.view.Etcd.Diff(old.Etcd, s.Prefix()) {
			part := s.forEntry()
			if after != nil && !after.Deleted() {
				src.add(part, row{key: after}, entry{after.Key, after.Value, after.Lease})
			}
			if !to.replace(cmp.Or(after, before).Key, part) {
				return false
			}
		}
		return true
	}
	tree, root := s.view.Znodes, path.Clean(s.Path)
	if s.private(tree.Node(root)) != s.private(old.Znodes.Node(root)) || tree.ImportedSubtree() != old.Znodes.ImportedSubtree() {
		return false
	}
	for before, after := range tree.Diff(old.Znodes, root) {
		name, part := cmp.Or(after, before).Path, s.forEntry()
		if tree.Blocked(name) {
			continue
		}
		after = tree.Visible(name)
		if s.private(before) != s.private(after) {
			return false
		}
		if name == root || s.hidden(tree, root, name) {
			continue
		}
		if after != nil && after.NumChildren == 0 {
			src.walk(part, after, false)
		}
		if !to.replace(name, part) {
			return false
		}
	}
	return true
}

// private reports whether the znode's ZooKeeper ACL denies the bridge read access. It returns false
// if n is nil.
func (s *scan) private(n *znode.Node) bool {
	return n != nil && !s.ZooKeeperCaller(s.token != nil && s.token.Management()).May(n.ACL, znode.PermRead)
}

// privateReason returns the text with which the bridge's status explains that a znode is skipped
// because its ACL denies the bridge access.
func (s *scan) privateReason() string {
	switch {
	case s.Token == "":
		return "the znode's ACL does not let world:anyone read it, and the bridge has no token"
	case s.WithZooKeeperIdentity() != s.Definition:
		return `the znode's ACL does not let world:anyone read it; to read it with the bridge's token, repeat "muster bridge set"`
	}
	return "the znode's ACL lets neither world:anyone nor the bridge's token read it"
}

// hidden reports whether a ZooKeeper ACL denies the bridge access to the named znode, or to any of
// its ancestors up to root.
func (s *scan) hidden(tree *znode.Table, root, name string) bool {
	for !s.private(tree.Node(name)) {
		if name == root {
			return false
		}
		name = znode.Parent(name)
	}
	return true
}

func (src *storeSource) walk(s *scan, n *znode.Node, root bool) {
	switch {
	case s.private(n) && !s.allows(acl.Znode, n.Path, acl.Read):
		s.skipUnreadable(n.Path)
	case s.private(n):
		s.skip(n.Path, shownPath(n.Path), s.privateReason())
	case n.NumChildren == 0 && !root:
		src.add(s, row{node: n}, entry{n.Path, n.Data, n.Owner})
	default:
		for child := range s.view.Znodes.VisibleChildren(n) {
			src.walk(s, child, false)
		}
	}
}

func (src *storeSource) add(s *scan, r row, e entry) {
	if !s.allows(s.Resource(), e.path, acl.Read) {
		s.skipUnreadable(e.path)
		return
	}
	t, ok := src.previous[r]
	if !ok {
		t.instance, t.err = translate(&s.Definition, e, func(id string) bool { return s.view.Catalog.Instance(s.NodeName(), id) != nil })
		if t.instance != nil && r.node != nil {
			t.created = r.node.Czxid
		} else if t.instance != nil {
			t.created = r.key.CreateRevision
		}
	}
	if src.translated != nil {
		src.translated[r] = t
	}
	if t.err != nil {
		s.skip(e.path, shownPath(e.path), t.err.Error())
	} else if t.instance != nil {
		s.add(t.instance)
	}
}
