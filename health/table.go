package health

import (
	"cmp"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/text/lettercase"
)

// markChecks is the name of the [LastModified] row that holds the index of the last change to any check.
const markChecks = "checks"

// Table is an immutable set of checks, traffic policies and drains. [Table.Txn] creates the
// next version.
type Table struct {
	checks   mvcc.Map[*Check] // keyed by node and check ID
	marks    mvcc.Map[*LastModified]
	policies mvcc.Map[*TrafficPolicy] // keyed by service name
	drains   drainSet

	// byOwner is a secondary index of checks, which is not persisted. It maps a node name and an
	// instance ID to that instance's checks, sorted by ID. An empty instance ID stands for the
	// node-level checks.
	byOwner mvcc.Map[[]*Check]
	// failing is a secondary index of the checks that are not passing, keyed by node and check ID.
	// It is not persisted.
	failing mvcc.Map[*Check]
}

// NewTable returns an empty table.
func NewTable() Table {
	return Table{
		checks: mvcc.New[*Check](), marks: mvcc.New[*LastModified](), policies: mvcc.New[*TrafficPolicy](), drains: drainSet{mvcc.New[*Drain]()},
		byOwner: mvcc.New[[]*Check](), failing: mvcc.New[*Check](),
	}
}

// Rows yields every persisted row, ordered by table and key, until yield returns
// false.
func (t Table) Rows(yield func(row any) bool) bool {
	return mvcc.Each(t.checks, yield) && mvcc.Each(t.marks, yield) && mvcc.Each(t.policies, yield) && mvcc.Each(t.drains.Map, yield)
}

func fold(name string) string { return lettercase.Lower(name) }

func checkKey(node, id string) string { return fold(node) + "\x00" + id }

func ownerKey(node, service string) string { return fold(node) + "\x00" + service }

// Index returns the Raft index of the last change to any check.
func (t Table) Index(w *mvcc.Watch) uint64 { return t.mark(markChecks, w) }

func (t Table) mark(name string, w *mvcc.Watch) uint64 {
	if m, ok := t.marks.Get(name, w); ok {
		return m.Index
	}
	return 1
}

// Service returns the result of a [ServiceQuery].
func (t Table) Service(c catalog.Table, q *ServiceQuery, w *mvcc.Watch) ([]Entry, uint64) {
	entries, index := t.join(c, q, w)
	return t.trafficWithFailOpen(c, q.Service).applyToAll(entries), index
}

// Select is like [Table.Service] for a caller that has its own health rules, such as a prepared
// query. It returns only the instances that are available to that caller, with weights computed for
// it. It ignores the policy's MinHealthyPercent, so failed instances are never included to fail
// open.
func (t Table) Select(c catalog.Table, q *ServiceQuery, caller Caller, w *mvcc.Watch) ([]Entry, uint64) {
	entries, index := t.join(c, q, w)
	traffic := t.traffic(q.Service)
	if traffic != (Traffic{}) {
		for i := range entries {
			traffic.Apply(&entries[i])
		}
	}
	return traffic.policy.label(Reweigh(Available(entries, caller), caller), caller), index
}

// join combines the stored instances with their checks.
func (t Table) join(c catalog.Table, q *ServiceQuery, w *mvcc.Watch) ([]Entry, uint64) {
	instances, index := c.Instances(&catalog.Instances{Service: q.Service, Tags: q.Tags, NodeMeta: q.NodeMeta}, w)
	out := make([]Entry, len(instances))
	var ofNode []*Check
	for i, in := range instances {
		if i == 0 || in.Node != instances[i-1].Node {
			ofNode = t.owned(in.Service.Node, "")
		}
		own := t.owned(in.Service.Node, in.Service.ID)
		checks := make([]*Check, 0, len(ofNode)+len(own))
		checks = append(append(checks, ofNode...), own...)
		out[i] = Entry{Node: in.Node, Service: in.Service, Checks: checks}
	}
	return out, index
}

// Entry joins an instance with its node and checks. It does not apply the service's policy or
// drains; see [Traffic.Apply].
func (t Table) Entry(c catalog.Table, s *catalog.Service) Entry {
	n, _ := c.Node(&catalog.NodeQuery{Name: s.Node}, nil)
	return Entry{Node: n, Service: s, Checks: slices.Concat(t.owned(s.Node, ""), t.owned(s.Node, s.ID))}
}

// owned returns the checks of an instance, or of the node itself if service is
// empty. The list is shared and must not be modified.
func (t Table) owned(node, service string) []*Check {
	checks, _ := t.byOwner.Get(ownerKey(node, service), nil)
	return checks
}

// CountChecks returns the number of checks of an instance, or of the node itself if service is empty.
func (t Table) CountChecks(node, service string) int { return len(t.owned(node, service)) }

// Check returns the check with an ID on a node, or nil.
func (t Table) Check(node, id string) *Check {
	c, _ := t.checks.Get(checkKey(node, id), nil)
	return c
}

// Address returns the result of a [catalog.AddressQuery]. If several owners have the address, it
// prefers one whose node has not failed, because the address of a failed host is often given to a
// new host.
func (t Table) Address(c catalog.Table, q *catalog.AddressQuery, w *mvcc.Watch) (first *catalog.AddressOwner, index uint64) {
	owners, index := c.AddressOwners(q, w)
	for owner := range owners {
		gossip, ok := t.checks.Get(checkKey(owner.Node.Name, SerfHealth), w)
		if ok {
			index = max(index, gossip.ModifyIndex)
		}
		if !ok || gossip.Status != Critical {
			return owner, index
		}
		first = cmp.Or(first, owner)
	}
	return first, index
}

// NodeChecks returns the stored checks that a [NodeChecks] query selects. The returned index is
// that of the last change to any check, but only changes on this node wake w.
func (t Table) NodeChecks(q *NodeChecks, w *mvcc.Watch) ([]*Check, uint64) {
	return mvcc.Collect(t.checks, checkKey(q.Node, ""), w), t.Index(nil)
}

// InstanceChecks returns the result of a [NodeChecks] query that has a service ID.
func (t Table) InstanceChecks(c catalog.Table, q *NodeChecks, w *mvcc.Watch) ([]*Check, uint64) {
	out := []*Check{}
	if s := c.WatchInstance(q.Node, q.ServiceID, w); s != nil {
		c.ServiceIndex(s.Name, w)
		out = append(out, t.Entry(c, s).Checks...)
	}
	return out, t.Index(nil)
}

// ServiceChecks returns the result of a [ServiceChecks] query.
func (t Table) ServiceChecks(c catalog.Table, q *ServiceChecks, w *mvcc.Watch) ([]*Check, uint64) {
	instances, index := c.Instances(&catalog.Instances{Service: q.Service, NodeMeta: q.NodeMeta}, w)
	out := []*Check{}
	traffic := t.traffic(q.Service)
	for _, in := range instances {
		checks := t.owned(in.Service.Node, in.Service.ID)
		if traffic.drained(in.Service) {
			checks = withDrain(checks, drainCheck(in.Service, t.drains.of(in.Service)))
		}
		out = append(out, checks...)
	}
	return out, index
}

// AnyState is the state that matches every check.
const AnyState = "any"

// StateChecks returns the stored checks that a [StateChecks] query selects.
func (t Table) StateChecks(c catalog.Table, q *StateChecks, w *mvcc.Watch) ([]*Check, uint64) {
	index := t.Index(w)
	matching := func(string) bool { return true }
	if len(q.NodeMeta) > 0 {
		nodes, nodesIndex := c.Nodes(&catalog.Nodes{Meta: q.NodeMeta}, w)
		index = max(index, nodesIndex)
		names := make(map[string]bool, len(nodes))
		for _, n := range nodes {
			names[fold(n.Name)] = true
		}
		matching = func(node string) bool { return names[fold(node)] }
	}
	out, candidates := []*Check{}, t.failing
	if lettercase.Equal(q.State, AnyState) || lettercase.Equal(q.State, string(Passing)) {
		candidates = t.checks
	}
	for _, check := range candidates.Prefix("", nil) {
		if (lettercase.Equal(q.State, AnyState) || lettercase.Equal(q.State, string(check.Status))) && matching(check.Node) {
			out = append(out, check)
		}
	}
	return out, index
}
