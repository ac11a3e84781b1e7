package catalog

import (
	"iter"
	"slices"
	"strings"

	"github.com/muster-sd/muster/kv/mvcc"
)

// Names of marks. The mark of one node or service is its prefix and the name in
// lower case.
const (
	markNodes        = "nodes"         // any node, or the services of one, changed
	markServices     = "services"      // any instance changed
	markNode         = "node/"         // this node or an instance on it changed
	markService      = "service/"      // an instance, its node or a check of it changed
	markNodesGone    = "gone/nodes"    // a node was removed
	markServicesGone = "gone/services" // a service lost its last instance
)

// Table holds the nodes and instances of one view. It never changes;
// [Table.Txn] makes the next one.
type Table struct {
	nodes    mvcc.Map[*Node]    // by name
	services mvcc.Map[*Service] // by node, ID
	marks    mvcc.Map[*Mark]

	coordinates mvcc.Map[*Coordinate] // by node

	// Derived from the rows above, and not persisted.
	ids    mvcc.Map[*Node]    // by ID
	byName mvcc.Map[*Service] // by service name, node, ID

	nodesAt    mvcc.Map[*Node]    // by address, name
	servicesAt mvcc.Map[*Service] // by address, service name, node, ID
}

// NewTable returns an empty table.
func NewTable() Table {
	return Table{
		nodes:    mvcc.New[*Node](),
		services: mvcc.New[*Service](),
		marks:    mvcc.New[*Mark](),
		ids:      mvcc.New[*Node](),
		byName:   mvcc.New[*Service](),

		nodesAt:     mvcc.New[*Node](),
		servicesAt:  mvcc.New[*Service](),
		coordinates: mvcc.New[*Coordinate](),
	}
}

// Rows yields every persisted row, table by table in the order of their keys,
// until yield returns false.
func (t Table) Rows(yield func(row any) bool) bool {
	return mvcc.Each(t.nodes, yield) && mvcc.Each(t.services, yield) && mvcc.Each(t.marks, yield) && mvcc.Each(t.coordinates, yield)
}

// fold brings a name to the form in which names are compared.
func fold(name string) string { return strings.ToLower(name) }

// SameName reports whether two names of nodes or services find the same row. It differs from
// [strings.EqualFold] for a few letters, such as the Greek final sigma.
func SameName(a, b string) bool { return a == b || fold(a) == fold(b) }

func serviceKey(node, id string) string { return fold(node) + "\x00" + id }

func nameKey(service, node, id string) string {
	return fold(service) + "\x00" + fold(node) + "\x00" + id
}

// mark puts a mark under watch and returns its index, or zero.
func (t Table) mark(name string, w *mvcc.Watch) uint64 {
	if m, ok := t.marks.Get(name, w); ok {
		return m.Index
	}
	return 0
}

// ServiceIndex is the index of all that a read of one service shows: its
// instances, their nodes and their checks.
func (t Table) ServiceIndex(service string, w *mvcc.Watch) uint64 {
	if i := t.mark(markService+fold(service), w); i > 0 {
		return i
	}
	// A service that is not there has the index of the last one that went, so
	// that whoever watched it sees the index move.
	return max(t.mark(markServicesGone, nil), 1)
}

// CountNodes is the number of nodes.
func (t Table) CountNodes() int { return t.nodes.Len() }

// CountServices is the number of services that have instances.
func (t Table) CountServices() int {
	n := 0
	for range t.marks.Prefix(markService, nil) {
		n++
	}
	return n
}

// CountInstances is the number of instances of all services.
func (t Table) CountInstances() int { return t.services.Len() }

// NodesIndex is the index of all nodes and of what stands on them, checks apart.
func (t Table) NodesIndex(w *mvcc.Watch) uint64 { return max(t.mark(markNodes, w), 1) }

func (t Table) nodeIndex(node string, w *mvcc.Watch) uint64 {
	if i := t.mark(markNode+fold(node), w); i > 0 {
		return i
	}
	return max(t.mark(markNodesGone, nil), 1)
}

// Node answers a [NodeQuery].
func (t Table) Node(q *NodeQuery, w *mvcc.Watch) (*Node, uint64) {
	n, _ := t.nodes.Get(fold(q.Name), nil)
	return n, t.nodeIndex(q.Name, w)
}

// WatchNodes adds all nodes to w, but not their instances.
func (t Table) WatchNodes(w *mvcc.Watch) {
	for range t.nodes.Prefix("", w) {
		break
	}
}

// LastNodeChange returns the index at which a node was last added, changed or removed.
func (t Table) LastNodeChange() uint64 {
	index := t.mark(markNodesGone, nil)
	for _, n := range t.nodes.Prefix("", nil) {
		index = max(index, n.ModifyIndex)
	}
	return index
}

// Nodes answers a [Nodes]. The index also rises with the instances of a node, but they do not wake w.
func (t Table) Nodes(q *Nodes, w *mvcc.Watch) ([]*Node, uint64) {
	out := make([]*Node, 0, t.nodes.Len())
	for _, n := range t.nodes.Prefix("", w) {
		if hasMeta(n.Meta, q.Meta) {
			out = append(out, n)
		}
	}
	return out, t.NodesIndex(nil)
}

// NodeServices answers a [NodeServices].
func (t Table) NodeServices(q *NodeServices, w *mvcc.Watch) (*NodeDetail, uint64) {
	n, ok := t.nodes.Get(fold(q.Node), nil)
	if ok && q.ServiceID != "" {
		d := &NodeDetail{Node: n, Services: []*Service{}}
		if s := t.WatchInstance(n.Name, q.ServiceID, w); s != nil {
			d.Services = append(d.Services, s)
		}
		return d, t.nodeIndex(q.Node, nil)
	}
	index := t.NodeServicesIndex(q.Node, w)
	if !ok && maybeID(q.Node) {
		n = t.nodeByID(q.Node)
	}
	if n == nil {
		return nil, index
	}
	d := &NodeDetail{Node: n, Services: []*Service{}}
	for _, s := range t.services.Prefix(fold(n.Name)+"\x00", nil) {
		d.Services = append(d.Services, s)
	}
	return d, index
}

// NodeServicesIndex returns the index of a [NodeServices] query for all instances of a node.
func (t Table) NodeServicesIndex(node string, w *mvcc.Watch) uint64 {
	if _, ok := t.nodes.Get(fold(node), nil); ok || !maybeID(node) {
		return t.nodeIndex(node, w)
	}
	// Any node that comes or goes can give the prefix of an ID a meaning, or
	// take it.
	return t.NodesIndex(w)
}

// NodeByID returns the node with an ID, or nil.
func (t Table) NodeByID(id string) *Node {
	n, _ := t.ids.Get(fold(id), nil) // no key is empty
	return n
}

// Instance returns the instance with an ID on a node, or nil.
func (t Table) Instance(node, id string) *Service { return t.WatchInstance(node, id, nil) }

// WatchInstance is like [Table.Instance], and adds the instance to w.
func (t Table) WatchInstance(node, id string, w *mvcc.Watch) *Service {
	s, _ := t.services.Get(serviceKey(node, id), w)
	return s
}

// Diff yields the instances of a node that changed since old, as in [mvcc.Map.Diff].
func (t Table) Diff(old Table, node string) iter.Seq2[*Service, *Service] {
	return t.services.Diff(old.services, serviceKey(node, ""))
}

// minIDPrefix is how many characters of a node's ID have to be given.
const minIDPrefix = 2

// maybeID reports whether s can be the prefix of a node's ID, which is a UUID.
func maybeID(s string) bool {
	return len(s) >= minIDPrefix && strings.Trim(s, "0123456789abcdefABCDEF-") == ""
}

// nodeByID returns the one node whose ID begins with prefix, or nil if there is
// none or more than one.
func (t Table) nodeByID(prefix string) *Node {
	var found *Node
	for _, n := range t.ids.Prefix(fold(prefix), nil) {
		if found != nil {
			return nil
		}
		found = n
	}
	return found
}

// Instances answers an [Instances].
func (t Table) Instances(q *Instances, w *mvcc.Watch) ([]*Instance, uint64) {
	var index uint64
	prefix := ""
	if q.Service == "" {
		index = max(t.mark(markServices, w), t.NodesIndex(w))
	} else {
		prefix = fold(q.Service) + "\x00"
		index = t.ServiceIndex(q.Service, w)
	}
	out := []*Instance{}
	if strings.Contains(q.Service, "\x00") {
		return out, index // no service: the byte would reach into the key's next column
	}
	var n *Node // of one instance, and often of the next
	for _, s := range t.byName.Prefix(prefix, nil) {
		if n == nil || n.Name != s.Node {
			n, _ = t.nodes.Get(fold(s.Node), nil)
		}
		if n != nil && s.HasTags(q.Tags) && hasMeta(n.Meta, q.NodeMeta) {
			out = append(out, &Instance{Node: n, Service: s})
		}
	}
	return out, index
}

// ServicesIndex is the index of all instances.
func (t Table) ServicesIndex(w *mvcc.Watch) uint64 { return max(t.mark(markServices, w), 1) }

// InstancesOf yields the instances of a service, by node and ID.
func (t Table) InstancesOf(service string) iter.Seq[*Service] {
	return func(yield func(*Service) bool) {
		for _, s := range t.byName.Prefix(fold(service)+"\x00", nil) {
			if !yield(s) {
				return
			}
		}
	}
}

// ServiceTags returns one service as a [Services] has it, or nothing if it is not there.
func (t Table) ServiceTags(service string) ServiceTags { return TagsOf(t.InstancesOf(service)) }

// HasInstance reports whether a service has an instance with a tag, in any case. An empty tag matches all instances.
func (t Table) HasInstance(service, tag string) bool {
	for _, s := range t.byName.Prefix(fold(service)+"\x00", nil) {
		if tag == "" || slices.ContainsFunc(s.Tags, func(own string) bool { return strings.EqualFold(own, tag) }) {
			return true
		}
	}
	return false
}

// ServicesOn returns the instances of one service on a node, by ID.
func (t Table) ServicesOn(service, node string) []*Service {
	var out []*Service
	for _, s := range t.byName.Prefix(nameKey(service, node, ""), nil) {
		out = append(out, s)
	}
	return out
}

// Services answers a [Services].
func (t Table) Services(q *Services, w *mvcc.Watch) (ServiceTags, uint64) {
	index := t.ServicesIndex(w)
	if len(q.NodeMeta) > 0 {
		index = max(index, t.NodesIndex(w))
	}
	return TagsOf(func(yield func(*Service) bool) {
		for _, s := range t.byName.Prefix("", nil) {
			if len(q.NodeMeta) > 0 {
				if n, ok := t.nodes.Get(fold(s.Node), nil); !ok || !hasMeta(n.Meta, q.NodeMeta) {
					continue
				}
			}
			if !yield(s) {
				return
			}
		}
	}), index
}

// TagsOf lists the services of instances that are ordered by service.
func TagsOf(instances iter.Seq[*Service]) ServiceTags {
	out := ServiceTags{}
	var seen map[string]int // the length of out when a tag was last added
	var previous []string
	for s := range instances {
		if len(out) == 0 || !SameName(out[len(out)-1].Name, s.Name) {
			out, previous = append(out, NamedTags{Name: s.Name, Tags: []string{}}), nil
		}
		if slices.Equal(s.Tags, previous) {
			continue
		}
		if previous = s.Tags; seen == nil {
			seen = map[string]int{}
		}
		last := &out[len(out)-1]
		for _, tag := range s.Tags {
			if seen[tag] != len(out) {
				seen[tag], last.Tags = len(out), append(last.Tags, tag)
			}
		}
	}
	return out
}

// HasTags reports whether the instance has each of tags, without regard to
// letter case.
func (s *Service) HasTags(tags []string) bool {
	for _, want := range tags {
		if !slices.ContainsFunc(s.Tags, func(has string) bool { return strings.EqualFold(has, want) }) {
			return false
		}
	}
	return true
}

// HasMeta reports whether the node has all the given metadata.
func (n *Node) HasMeta(want map[string]string) bool { return hasMeta(n.Meta, want) }

func hasMeta(meta, want map[string]string) bool {
	for k, v := range want {
		if got, ok := meta[k]; !ok || got != v {
			return false
		}
	}
	return true
}
