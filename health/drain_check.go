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

// Names of the checks of [TypeDrain], which identify their cause.
const (
	drainName       = "Drained"
	policyDrainName = "Drained by traffic policy"
)

// drainCheck returns the check of an instance that d or, if that is nil, its policy drains. It has the ID of
// maintenance mode, because some load balancers accept an instance with one passing check unless it has that ID.
func drainCheck(s *catalog.Service, d *Drain) *Check {
	c := &Check{
		Node: s.Node, ID: ServiceMaintenancePrefix + s.ID, Name: policyDrainName, Status: Critical,
		Notes:     "The traffic policy of the service gives this instance weight 0.",
		ServiceID: s.ID, ServiceName: s.Name, ServiceTags: s.Tags, Type: TypeDrain,
		CreateIndex: s.CreateIndex, ModifyIndex: s.ModifyIndex,
	}
	if d == nil {
		return c
	}
	c.Name, c.Notes, c.ModifyIndex = drainName, "The node is drained.", max(s.ModifyIndex, d.Index)
	if d.Target.ServiceID != "" {
		c.Notes = "The instance is drained."
	}
	if d.Reason != "" {
		c.Notes += " Reason: " + d.Reason
	}
	return c
}

// HasDrain reports whether the entry has the check of a [Drain]. Maintenance mode takes the place of that check.
func (e *Entry) HasDrain() bool {
	return slices.ContainsFunc(e.Checks, func(c *Check) bool { return c.isDrain() && c.Name == drainName })
}

func (c *Check) isDrain() bool {
	return c.Type == TypeDrain && c.ID == ServiceMaintenancePrefix+c.ServiceID
}

// drains reports whether the policy, which may be nil, drains an instance.
func (p *TrafficPolicy) drains(s *catalog.Service) bool {
	rule := p.Match(s)
	return rule >= 0 && p.Weights[rule].Drains()
}

// drained reports whether a drain or the policy excludes an instance.
func (t Traffic) drained(s *catalog.Service) bool { return t.drains.of(s) != nil || t.policy.drains(s) }

// withDrain returns a copy of an entry's checks that includes the drain check, in the order of
// [Entry]. An instance in maintenance mode already has a check with that ID.
func withDrain(checks []*Check, drain *Check) []*Check {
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
	if t.policies.Len() == 0 && t.drains.empty() {
		return checks, index
	}
	detail, changed := c.NodeServices(&catalog.NodeServices{Node: q.Node}, w)
	var drains []*Check
	if detail != nil && fold(detail.Node.Name) == fold(q.Node) { // the catalog also accepts a node ID
		for _, s := range detail.Services {
			if t.traffic(s.Name).drained(s) {
				drains = append(drains, drainCheck(s, t.drains.of(s)))
			}
		}
	}
	return t.mergeDrainChecks(checks, drains), max(index, changed)
}

// AddDrains adds the drain checks to the result of a [StateChecks] query and its index.
func (q *StateChecks) AddDrains(t Table, c catalog.Table, checks []*Check, index uint64, w *mvcc.Watch) ([]*Check, uint64) {
	if !q.hasDrains() {
		return checks, index
	}
	drains, changed := t.storedDrainChecks(c, q.NodeMeta, w)
	index = max(index, changed, t.mark(markTraffic, w))
	for service, p := range t.drainingPolicies {
		instances, changed := c.Instances(&catalog.Instances{Service: service, NodeMeta: q.NodeMeta}, w)
		index = max(index, changed)
		for _, in := range instances {
			if p.drains(in.Service) && t.drains.of(in.Service) == nil {
				drains = append(drains, drainCheck(in.Service, nil))
			}
		}
	}
	return t.mergeDrainChecks(checks, drains), index
}

// StateChecksIndex returns the index that [StateChecks.AddDrains] returns, without reading the checks. It adds the
// same rows to w.
func (t Table) StateChecksIndex(c catalog.Table, q *StateChecks, w *mvcc.Watch) uint64 {
	index := t.Index(w)
	if len(q.NodeMeta) > 0 {
		c.WatchNodes(w)
		index = max(index, c.NodesIndex(nil))
	}
	if !q.hasDrains() {
		return index
	}
	index = max(index, t.mark(markTraffic, w))
	for node := range t.nodesWithDrains {
		index = max(index, c.NodeServicesIndex(node, w))
	}
	for service := range t.drainingPolicies {
		index = max(index, c.ServiceIndex(service, w))
	}
	return index
}

// hasDrains reports whether the query selects drain checks, which are critical.
func (q *StateChecks) hasDrains() bool {
	state := fold(q.State)
	return state == AnyState || state == string(Critical)
}

// drainingPolicies yields the policies that have a rule of weight 0, by service.
func (t Table) drainingPolicies(yield func(string, *TrafficPolicy) bool) {
	for service, p := range t.policies.Prefix("", nil) {
		if slices.ContainsFunc(p.Weights, WeightRule.Drains) && !yield(service, p) {
			return
		}
	}
}

// nodesWithDrains yields each node that has a [Drain] once, in lower case.
func (t Table) nodesWithDrains(yield func(string) bool) {
	seen := map[string]bool{}
	for _, d := range t.drains.Prefix("", nil) {
		if node := fold(d.Target.Node); !seen[node] {
			seen[node] = true
			if !yield(node) {
				return
			}
		}
	}
}

// storedDrainChecks returns the checks that each [Drain] causes on the nodes with some metadata, and the last
// index at which a node with a drain changed.
func (t Table) storedDrainChecks(c catalog.Table, meta map[string]string, w *mvcc.Watch) (checks []*Check, index uint64) {
	for node := range t.nodesWithDrains {
		detail, changed := c.NodeServices(&catalog.NodeServices{Node: node}, w)
		if index = max(index, changed); detail == nil || fold(detail.Node.Name) != node || !detail.Node.HasMeta(meta) {
			continue
		}
		for _, s := range detail.Services {
			if found := t.drains.of(s); found != nil {
				checks = append(checks, drainCheck(s, found))
			}
		}
	}
	return checks, index
}

// mergeDrainChecks adds drain checks to a list that is ordered by node and ID, unless their IDs are taken.
func (t Table) mergeDrainChecks(checks, drains []*Check) []*Check {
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
