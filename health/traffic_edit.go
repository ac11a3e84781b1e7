package health

import (
	"slices"
	"strings"

	"github.com/muster-sd/muster/catalog"
)

// Find returns the position of the rule with the same selectors as rule, or -1.
func (p *TrafficPolicy) Find(rule WeightRule) int {
	return slices.IndexFunc(p.Weights, func(r WeightRule) bool {
		return strings.EqualFold(r.Tag, rule.Tag) && catalog.SameName(r.Node, rule.Node) && r.ServiceID == rule.ServiceID
	})
}

// SetRule adds a rule, or replaces the one with the same selectors. Drains come first, then rules by ID, by node
// and by tag, and last the rule without selectors. The other rules keep their order.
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

// precedence ranks a rule, so that a broader one does not shadow it.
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

// Registered reverts the policy in a service's entries, given its stored instances. It omits those that are
// missing from either list. An instance with a [Drain] keeps its check.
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

// Preview returns what [Table.Service] would make of [Registered] entries if the policy were stored.
func (p *TrafficPolicy) Preview(registered []Entry) []Entry {
	entries := slices.Clone(registered)
	for i := range entries {
		if entries[i].HasDrain() {
			entries[i].setWeights(catalog.Weights{})
		}
	}
	return Traffic{policy: p}.withFailOpen(registered).applyToAll(entries)
}
