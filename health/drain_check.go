package health

import (
	"cmp"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
)

// TypeDrain is the type of the drain check: the critical check that queries add to a drained
// instance. That check is never stored, so it invalidates no session and causes no deregistration.
const TypeDrain = "drain"

// The name of a drain check says whether a [Drain] or a rule of the traffic policy has drained the
// instance. The preview of a policy edit needs to know that, because the edit can remove a rule,
// but cannot end a Drain.
const (
	drainName       = "Drained"
	policyDrainName = "Drained by traffic policy"
)

// drainCheck returns the critical check that queries add to a drained instance. d is the drain, or
// nil if the service's policy drains the instance.
//
// The check has the same ID as the instance's maintenance check. Some load balancers accept any
// instance that has one passing check, unless it also has a check with that ID.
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

// HasDrain reports whether the entry has a drain check that a [Drain] has caused, as opposed to a
// policy. It returns false for an instance in maintenance mode, because the maintenance check
// replaces the drain check.
func (e *Entry) HasDrain() bool {
	return slices.ContainsFunc(e.Checks, func(c *Check) bool { return c.isDrain() && c.Name == drainName })
}

func (c *Check) isDrain() bool {
	return c.Type == TypeDrain && c.ID == ServiceMaintenancePrefix+c.ServiceID
}

// Drains reports whether the policy, which may be nil, drains an instance.
func (p *TrafficPolicy) Drains(s *catalog.Service) bool {
	rule := p.Match(s)
	return rule >= 0 && p.Weights[rule].Drains()
}

// drained reports whether a drain or the policy excludes an instance.
func (t Traffic) drained(s *catalog.Service) bool { return t.drains.of(s) != nil || t.policy.Drains(s) }

// withDrain returns a copy of an entry's checks with the drain check inserted, in the order that
// [Entry] documents. If the instance is in maintenance mode, it already has a check with that ID,
// and the list is returned unchanged.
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

// AddDrains adds the drain checks to checks, which is the stored result of the [NodeChecks] query
// q. It also raises the result's index to cover changes of drains and policies.
func (q *NodeChecks) AddDrains(t Table, c catalog.Table, checks []*Check, index uint64, w *mvcc.Watch) ([]*Check, uint64) {
	index = max(index, t.mark(markTraffic, w))
	if t.policies.Len() == 0 && t.drains.empty() {
		return checks, index
	}
	detail, changed := c.NodeServices(&catalog.NodeServices{Node: q.Node}, w)
	var drains []*Check
	// Check that the result is the node with the queried name, because the catalog query also finds
	// a node by its ID.
	if detail != nil && fold(detail.Node.Name) == fold(q.Node) {
		for _, s := range detail.Services {
			if t.traffic(s.Name).drained(s) {
				drains = append(drains, drainCheck(s, t.drains.of(s)))
			}
		}
	}
	return t.mergeDrainChecks(checks, drains), max(index, changed)
}

// AddDrains adds the drain checks to checks, which is the stored result of the [StateChecks] query
// q. It also raises the result's index to cover changes of drains and policies.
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
			if p.Drains(in.Service) && t.drains.of(in.Service) == nil {
				drains = append(drains, drainCheck(in.Service, nil))
			}
		}
	}
	return t.mergeDrainChecks(checks, drains), index
}

// StateChecksIndex returns the index that [StateChecks.AddDrains] would return, without the cost of
// reading the checks. It makes w watch the same rows as the full query.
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

// hasDrains reports whether the query's result can include drain checks. They are always critical,
// so the query must ask for that state or for any state.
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

// nodesWithDrains yields the lower-case name of each node that has a [Drain], of the node or of an
// instance. Each name is yielded once.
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

// storedDrainChecks returns the drain checks that are caused by a [Drain], as opposed to a policy,
// on the nodes that have all pairs of meta. It also returns the index of the last change to any
// node with a drain.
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

// mergeDrainChecks merges drain checks into checks, which must be sorted by node and ID. It omits a
// drain check if a stored check has the same ID, as in maintenance mode.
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
