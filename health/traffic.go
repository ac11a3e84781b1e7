package health

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/muster-sd/muster/catalog"
)

// Traffic is the effect of a service's [TrafficPolicy] and of each [Drain] in one version of the state. The zero
// value has no effect, and equal values have the same.
type Traffic struct {
	policy   *TrafficPolicy
	drains   drainSet
	failOpen bool
	// onlyFailedNodes is set if all instances that could fail open are on failed nodes.
	onlyFailedNodes bool
	// published is nil without percentages and labels. It maps the stored instances to the result of [Publish].
	published *map[*catalog.Service]*Entry
}

// Traffic evaluates the policy of a service. It counts all instances, so that every caller sees
// the same decision regardless of its tag filter and permissions.
func (t Table) Traffic(c catalog.Table, service string) Traffic {
	traffic := t.trafficWithFailOpen(c, service)
	if p := traffic.policy; p == nil || (!p.HasPercentages() && !p.HasLabels()) {
		return traffic
	}
	stored, _ := t.join(c, &ServiceQuery{Service: service}, nil)
	entries := Publish(traffic.applyToAll(slices.Clone(stored)), Caller{})
	published := make(map[*catalog.Service]*Entry, len(entries))
	for i := range entries {
		published[stored[i].Service] = &entries[i]
	}
	traffic.published = &published
	return traffic
}

// trafficWithFailOpen is like [Table.Traffic], but omits the weights that depend on other instances.
func (t Table) trafficWithFailOpen(c catalog.Table, service string) Traffic {
	traffic := t.traffic(service)
	if traffic.policy == nil || traffic.policy.MinHealthyPercent == 0 {
		return traffic
	}
	entries, _ := t.join(c, &ServiceQuery{Service: service}, nil)
	return traffic.withFailOpen(entries)
}

// traffic is like [Table.trafficWithFailOpen], but never fails open.
func (t Table) traffic(service string) (traffic Traffic) {
	if t.policies.Len() > 0 {
		traffic.policy, _ = t.policies.Get(fold(service), nil)
	}
	if !t.drains.empty() {
		traffic.drains = t.drains
	}
	return traffic
}

// applyToAll applies the policy to entries, which it modifies. The percentages refer to these entries.
func (t Traffic) applyToAll(entries []Entry) []Entry {
	if t == (Traffic{}) {
		return entries
	}
	for i := range entries {
		t.Apply(&entries[i])
	}
	return t.policy.label(Reweigh(entries, Caller{}), Caller{})
}

// withFailOpen decides whether a service with these stored entries fails open. It requires a policy.
func (t Traffic) withFailOpen(entries []Entry) Traffic {
	counted, healthy, onFailedNodes := 0, 0, 0
	for i := range entries {
		switch e := &entries[i]; {
		case t.drained(e.Service) || e.inMaintenance():
		case e.onFailedNode():
			onFailedNodes++
		case e.Worst() == Critical:
			counted++
		default:
			counted, healthy = counted+1, healthy+1
		}
	}
	t.onlyFailedNodes = counted == 0 && onFailedNodes > 0 && t.policy.MinHealthyPercent > 0
	t.failOpen = t.onlyFailedNodes || healthy*100 < counted*t.policy.MinHealthyPercent
	return t
}

// CountFailingOpen returns the number of services that are failing open.
func (t Table) CountFailingOpen(c catalog.Table) int {
	n := 0
	for service := range t.policies.Prefix("", nil) {
		if t.trafficWithFailOpen(c, service).failOpen {
			n++
		}
	}
	return n
}

// Apply updates an entry that was built from stored rows. It does not modify those rows.
func (t Traffic) Apply(e *Entry) {
	stored, drain := e.Service, t.drains.of(e.Service)
	switch at := t.policy.Match(stored); {
	case drain != nil || e.Drained(): // the latter in a preview
		e.setWeights(catalog.Weights{})
	case at < 0:
	case t.policy.Weights[at].Percent > 0:
		e.Group, e.GroupShare = at+1, t.policy.Weights[at].share()
	case t.policy.Weights[at].Drains():
		e.setWeights(catalog.Weights{})
	default: // a warning keeps its effect
		registered := e.weights()
		registered.Passing = max(registered.Passing, 1)
		e.setWeights(multiply(registered, float64(t.policy.Weights[at].Weight)/float64(registered.Passing)))
	}
	if e.Drained() {
		e.Checks = withDrain(e.Checks, drainCheck(e.Service, drain))
	}
	if t.published != nil {
		if p := (*t.published)[stored]; p != nil {
			e.Service, e.Reweighted, e.Labels = p.Service, p.Reweighted, p.Labels
		}
	}
	e.FailOpen = t.failOpen && !e.Drained() && !e.inMaintenance() && !e.isContainerDown() && (t.onlyFailedNodes || !e.onFailedNode())
	e.MaxOverloadPercent = t.policy.Overload()
}

// Drained reports whether a [Drain] or the traffic policy excludes the instance from service discovery.
func (e *Entry) Drained() bool { return e.Reweighted && e.Service.Weights.Passing == 0 }

// Canary reports whether the instance is not drained, and matches a percentage rule below 50%.
func (e *Entry) Canary() bool { return isCanaryShare(e.GroupShare) }

// canary reports whether an instance matches such a rule. The policy may be nil.
func (p *TrafficPolicy) canary(s *catalog.Service) bool {
	rule := p.Match(s)
	return rule >= 0 && isCanaryShare(p.Weights[rule].share())
}

func isCanaryShare(share int) bool { return share > 0 && share < wholeShare/2 }

// sameService reports whether two entries of one node have the same instance row, or equal
// copies of it.
func (e *Entry) sameService(o *Entry) bool {
	a, b := e.Service, o.Service
	return a == b || (e.hasCopy() && o.hasCopy() && a.ID == b.ID && a.ModifyIndex == b.ModifyIndex && a.Weights == b.Weights &&
		slices.Equal(a.Tags, b.Tags) && maps.Equal(a.Meta, b.Meta))
}

func (e *Entry) hasCopy() bool { return e.Reweighted || e.Labels != nil }

func (e *Entry) inMaintenance() bool {
	return slices.ContainsFunc(e.Checks, func(c *Check) bool {
		return c.ID == NodeMaintenance || strings.HasPrefix(c.ID, ServiceMaintenancePrefix)
	})
}

// isContainerDown reports whether an instance from labels has no check of its port. Its container is then not serving, and
// another one may have its address.
func (e *Entry) isContainerDown() bool {
	isState := func(c *Check) bool { return c.Type == "container" && c.Status == Critical }
	isPort := func(c *Check) bool { return c.ServiceID != "" && c.Interval != "" }
	return slices.ContainsFunc(e.Checks, isState) && !slices.ContainsFunc(e.Checks, isPort)
}

func (e *Entry) onFailedNode() bool {
	return slices.ContainsFunc(e.Checks, func(c *Check) bool { return c.ID == SerfHealth && c.Status == Critical })
}

// Overload returns the effective MaxOverloadPercent, or zero without zone preference. The policy
// may be nil.
func (p *TrafficPolicy) Overload() int {
	if p == nil || !p.PreferZone {
		return 0
	}
	return cmp.Or(p.MaxOverloadPercent, DefaultOverloadPercent)
}

// Match returns the position of the first rule that matches an instance, or -1. The policy may
// be nil.
func (p *TrafficPolicy) Match(s *catalog.Service) int {
	if p == nil {
		return -1
	}
	return slices.IndexFunc(p.Weights, func(r WeightRule) bool { return r.matches(s) })
}

// matches compares names as the catalog does: only the instance ID is case-sensitive.
func (r *WeightRule) matches(s *catalog.Service) bool {
	return (r.ServiceID == "" || r.ServiceID == s.ID) &&
		(r.Node == "" || catalog.SameName(r.Node, s.Node)) &&
		(r.Tag == "" || slices.ContainsFunc(s.Tags, func(tag string) bool { return strings.EqualFold(tag, r.Tag) }))
}
