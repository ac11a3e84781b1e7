package health

import (
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/text/lettercase"
)

// Find returns the position of the policy's rule that has the same Tag, Node and ServiceID as rule,
// or -1.
func (p *TrafficPolicy) Find(rule WeightRule) int {
	return slices.IndexFunc(p.Weights, func(r WeightRule) bool {
		return lettercase.Equal(r.Tag, rule.Tag) && catalog.SameName(r.Node, rule.Node) && r.ServiceID == rule.ServiceID
	})
}

// SetRule adds a rule to the policy, or replaces the rule with the same Tag, Node and ServiceID.
// The other rules keep their order.
//
// Only the first matching rule applies to an instance, so SetRule inserts specific rules before
// general ones. Rules with weight 0 come first, then rules by instance ID, by node and by tag. The
// rule that matches all instances comes last.
func (p *TrafficPolicy) SetRule(rule WeightRule) {
	p.Weights = slices.Clone(p.Weights)
	follows := func(r WeightRule) bool { return r.precedence() < rule.precedence() }
	if i := p.Find(rule); i >= 0 {
		shadowed := rule.Drains() && slices.ContainsFunc(p.Weights[:i], follows)
		if p.Weights[i].precedence() == rule.precedence() && !shadowed {
			p.Weights[i] = rule
			return
		}
		p.Weights = slices.Delete(p.Weights, i, i+1)
	}
	at := slices.IndexFunc(p.Weights, follows)
	if at < 0 {
		at = len(p.Weights)
	}
	p.Weights = slices.Insert(p.Weights, at, rule)
}

// precedence returns the rank of a rule for [TrafficPolicy.SetRule]. A rule with a higher rank is
// placed earlier, so that a more general rule does not hide it.
func (r WeightRule) precedence() int {
	rank := 0
	for bit, selector := range []string{r.Tag, r.Node, r.ServiceID} {
		if selector != "" {
			rank |= 1 << bit
		}
	}
	if rank > 0 && r.Drains() {
		rank |= 1 << 3
	}
	return rank
}

// Registered undoes the effect of the policy on a service's entries, so that another policy can be
// previewed. It takes the original registrations from instances, and omits any instance that is not
// in both lists. It removes the drain checks that the policy has caused, but keeps those of a
// [Drain].
func Registered(entries []Entry, instances []*catalog.Instance) []Entry {
	stored := make(map[string]*catalog.Service, len(instances))
	for _, in := range instances {
		stored[ownerKey(in.Service.Node, in.Service.ID)] = in.Service
	}
	var out []Entry
	for _, e := range entries {
		reverted := Entry{Node: e.Node, Service: stored[ownerKey(e.Service.Node, e.Service.ID)], Checks: e.Checks}
		switch {
		case reverted.Service == nil:
			continue
		case !e.HasDrain():
			reverted.Checks = slices.DeleteFunc(slices.Clone(e.Checks), (*Check).isDrain)
		}
		out = append(out, reverted)
	}
	return out
}

// Preview returns the entries that [Table.Service] would return if p were the service's policy.
// registered must come from [Registered].
//
// The agent that receives a request for a preview builds registered from three queries that older
// servers also support, so previews work during an upgrade. Those queries may read different
// versions of the state. When the edit is stored later, a check-and-set detects a change of the
// policy, but not of the instances.
func (p *TrafficPolicy) Preview(registered []Entry) []Entry {
	entries := slices.Clone(registered)
	for i := range entries {
		if entries[i].HasDrain() {
			entries[i].setWeights(catalog.Weights{})
		}
	}
	return Traffic{policy: p}.withFailOpen(registered).applyToAll(entries)
}
