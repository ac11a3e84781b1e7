package bridges

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/mvcc"
	"github.com/muster-sd/muster/kv/znode"
)

// entry is an etcd key or a znode without children.
type entry struct {
	path  string
	data  []byte
	owner int64 // the lease or session, or zero
}

func (e entry) name() string { return e.path[strings.LastIndexByte(e.path, '/')+1:] }

// row identifies one version of an entry. Rows of the stores are immutable.
type row struct {
	node *znode.Node
	key  *etcd.Version
}

// translation is a result of [translate].
type translation struct {
	*instance
	err error
}

// scan finds the instances that a bridge should register as of one view.
type scan struct {
	bridge.Definition
	view  *state.View
	token *acl.Asker // nil if ACLs are disabled
	// previous holds the translations of the last scan, so that only changed rows are parsed.
	previous, translated map[row]translation

	instances  []*instance
	status     bridge.Status
	unreadable int
}

// run reads the store, and makes any change below the bridge's path wake w.
func (s *scan) run(w *mvcc.Watch) {
	s.translated = make(map[row]translation, len(s.previous))
	if s.Format == bridge.GRPC {
		span := etcd.PrefixSpan(s.Prefix())
		s.view.Etcd.Watch(span, w)
		for v := range s.view.Etcd.Current(span) {
			s.add(row{key: v}, entry{v.Key, v.Value, v.Lease})
		}
	} else if root := s.view.Znodes.WatchTree(path.Clean(s.Path), w); root != nil {
		s.walk(root, true)
	}
	if s.Format == bridge.Dubbo {
		s.dropSuperseded()
	}
	s.dropCollisions()
	if s.unreadable > 0 { // their names are not disclosed
		s.status.SkippedCount += s.unreadable
		s.status.Skipped = append(s.status.Skipped, bridge.Skipped{Path: s.Path, Reason: fmt.Sprintf(
			"the bridge's token lacks %s:read on %d of the entries below this path", s.Resource(), s.unreadable)})
	}
}

func (s *scan) walk(n *znode.Node, root bool) {
	switch public := (znode.Caller{}).May(n.ACL, znode.PermRead); {
	case !public && !s.allows(acl.Znode, n.Path, acl.Read):
		s.unreadable++
	case !public:
		s.skip(shownPath(n.Path), "the znode's ACL does not let world:anyone read it")
	case n.NumChildren == 0 && !root:
		s.add(row{node: n}, entry{n.Path, n.Data, n.Owner})
	default:
		for child := range s.view.Znodes.ChildrenOf(n) {
			s.walk(child, false)
		}
	}
}

func (s *scan) add(r row, e entry) {
	if !s.allows(s.Resource(), e.path, acl.Read) {
		s.unreadable++
		return
	}
	t, ok := s.previous[r]
	if !ok {
		t.instance, t.err = translate(&s.Definition, e)
		if t.instance != nil && r.node != nil {
			t.created = r.node.Czxid
		}
	}
	switch s.translated[r] = t; {
	case t.err != nil:
		s.skip(shownPath(e.path), t.err.Error())
	case t.instance == nil:
	case !s.allows(acl.Service, t.service.Name, acl.Write):
		s.skip(t.path, fmt.Sprintf("the bridge's token lacks service:write on %q", t.service.Name))
	default:
		s.instances = append(s.instances, t.instance)
	}
}

// dropSuperseded keeps the newest znode of each instance. A provider that restarts after a crash
// has two until its old session expires.
func (s *scan) dropSuperseded() {
	newest := make(map[string]*instance, len(s.instances))
	for _, in := range s.instances {
		if other := newest[in.service.ID]; other == nil || in.created > other.created {
			newest[in.service.ID] = in
		}
	}
	s.instances = slices.DeleteFunc(s.instances, func(in *instance) bool { return newest[in.service.ID] != in })
}

// dropCollisions keeps one source service for each name in the catalog. A service that is already
// registered wins, so that a newcomer cannot take its traffic.
func (s *scan) dropCollisions() {
	winners := map[string]string{}
	for _, in := range s.instances {
		name, source := in.service.Name, in.service.Meta[sourceMeta]
		if winner := winners[name]; winner == "" || winner != source && s.view.Catalog.Instance(in.service.Node, in.service.ID) != nil {
			winners[name] = source
		}
	}
	s.instances = slices.DeleteFunc(s.instances, func(in *instance) bool {
		source, winner := in.service.Meta[sourceMeta], winners[in.service.Name]
		if source != winner {
			s.skip(in.path, fmt.Sprintf("the service %q collides with %q: both become %q", source, winner, in.service.Name))
		}
		return source != winner
	})
}

func (s *scan) allows(r acl.Resource, name string, want acl.Access) bool {
	return s.token == nil || s.token.Decide(r, name, want).Allowed
}

func (s *scan) skip(path, reason string) {
	if s.status.SkippedCount++; len(s.status.Skipped) < maxSkipped {
		s.status.Skipped = append(s.status.Skipped, bridge.Skipped{Path: path, Reason: reason})
	}
}
