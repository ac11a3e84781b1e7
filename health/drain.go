package health

import (
	"cmp"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/kv/mvcc"
)

// TypeDrain is the type of the critical check that reads add to a drained instance. It is never
// stored, so it ends no session and deregisters nothing.
const TypeDrain = "drain"

// drainCheck returns the check of a drained instance. It has the ID of maintenance mode, because
// some load balancers accept an instance with one passing check unless it has that ID.
func drainCheck(s *catalog.Service) *Check {
	return &Check{
		Node: s.Node, ID: ServiceMaintenancePrefix + s.ID, Name: "Drained by traffic policy", Status: Critical,
		Notes:     "The traffic policy of the service gives this instance weight 0.",
		ServiceID: s.ID, ServiceName: s.Name, ServiceTags: s.Tags, Type: TypeDrain,
		CreateIndex: s.CreateIndex, ModifyIndex: s.ModifyIndex,
	}
}

func (c *Check) isDrain() bool {
	return c.Type == TypeDrain && c.ID == ServiceMaintenancePrefix+c.ServiceID
}

// drains reports whether the policy, which may be nil, drains an instance.
func (p *TrafficPolicy) drains(s *catalog.Service) bool {
	rule := p.Match(s)
	return rule >= 0 && p.Weights[rule].Drains()
}

// withDrain returns a copy of an entry's checks that includes the drain check, in the order of
// [Entry]. An instance in maintenance mode already has a check with that ID.
func withDrain(checks []*Check, s *catalog.Service) []*Check {
	drain := drainCheck(s)
	own := 0
	for own < len(checks) && checks[own].ServiceID == "" {
		own++
	}
	at, found := search(checks[own:], drain.ID)
	if found {
		return checks
	}
	return slices.Concat(checks[:own+at], []*Check{drain}, checks[own+at:])
}

// AddDrains adds the drain checks to the result of a [NodeChecks] query and its index.
func (q *NodeChecks) AddDrains(t Table, c catalog.Table, checks []*Check, index uint64, w *mvcc.Watch) ([]*Check, uint64) {
	index = max(index, t.mark(markTraffic, w))
	if t.policies.Len() == 0 {
		return checks, index
	}
	detail, changed := c.NodeServices(&catalog.NodeServices{Node: q.Node}, w)
	var drains []*Check
	if detail != nil && fold(detail.Node.Name) == fold(q.Node) { // the catalog also accepts a node ID
		for _, s := range detail.Services {
			if p, _ := t.policies.Get(fold(s.Name), nil); p.drains(s) {
				drains = append(drains, drainCheck(s))
			}
		}
	}
	return t.merge(checks, drains), max(index, changed)
}

// AddDrains adds the drain checks to the result of a [StateChecks] query and its index.
func (q *StateChecks) AddDrains(t Table, c catalog.Table, checks []*Check, index uint64, w *mvcc.Watch) ([]*Check, uint64) {
	if state := fold(q.State); state != AnyState && state != string(Critical) {
		return checks, index
	}
	index = max(index, t.mark(markTraffic, w))
	var drains []*Check
	for service, p := range t.policies.Prefix("", nil) {
		if !slices.ContainsFunc(p.Weights, WeightRule.Drains) {
			continue
		}
		instances, changed := c.Instances(&catalog.Instances{Service: service, NodeMeta: q.NodeMeta}, w)
		index = max(index, changed)
		for _, in := range instances {
			if p.drains(in.Service) {
				drains = append(drains, drainCheck(in.Service))
			}
		}
	}
	return t.merge(checks, drains), index
}

// merge adds drain checks to a list that is ordered by node and ID, unless their IDs are taken.
func (t Table) merge(checks, drains []*Check) []*Check {
	drains = slices.DeleteFunc(drains, func(d *Check) bool { return t.Check(d.Node, d.ID) != nil })
	order := func(a, b *Check) int { return cmp.Compare(checkKey(a.Node, a.ID), checkKey(b.Node, b.ID)) }
	if len(drains) == 0 {
		return checks
	}
	slices.SortFunc(drains, order)
	out := make([]*Check, 0, len(checks)+len(drains))
	for _, d := range drains {
		at, _ := slices.BinarySearchFunc(checks, d, order)
		out, checks = append(append(out, checks[:at]...), d), checks[at:]
	}
	return append(out, checks...)
}
