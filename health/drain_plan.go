package health

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/kv/mvcc"
)

// The plans in this file decide what a log entry does, so their decisions must never change once released.

// SetDrain is the command that starts a drain, or gives it another reason. Its result is a *[DrainEffect].
type SetDrain struct {
	Target DrainTarget `codec:"Target"`
	Reason string      `codec:"Reason"`
	// Force accepts a node that is not in the catalog, and the loss of a service's last available instance.
	Force bool `codec:"Force"`
}

// DeleteDrain is the command that ends a drain. Its result is a *[DrainEffect].
type DeleteDrain struct {
	Target DrainTarget `codec:"Target"`
}

// DrainPreview is the query for the *[DrainEffect] or the error that a command would have.
type DrainPreview struct {
	Command SetDrain `codec:"Command"`
}

// DrainEffect is the result of starting or ending a drain.
type DrainEffect struct {
	// Target includes the node, unless there is neither a drain to end nor one such instance.
	Target DrainTarget `codec:"Target"`
	// Changed is false if the drain already was as requested.
	Changed bool `codec:"Changed"`
	// Services are those with an instance that the target selects, ordered by name.
	Services []DrainedService `codec:"Services"`
	// LostTags names the tags whose last available instance the change took. It omits services that have none left.
	LostTags []LostTags `codec:"LostTags,omitempty"`
}

// LostTags holds the tags of a service for which a lookup no longer finds an available instance.
type LostTags struct {
	Service string   `codec:"Service"`
	Tags    []string `codec:"Tags"`
}

// DrainedService counts the instances of a service after a change to a drain.
type DrainedService struct {
	Name string `codec:"Name"`
	// Selected instances match the target. Drained counts those of them that any drain or rule still excludes.
	Selected int `codec:"Selected"`
	Drained  int `codec:"Drained"`
	// Available instances are not drained and have no critical check.
	Available int `codec:"Available"`
	// Last is set if the change took the last available instance, or the last one without a warning.
	Last bool `codec:"Last"`
	// OnlyCanaries is set if the change left only instances of percentage rules, which then get more than their percentages.
	OnlyCanaries bool `codec:"OnlyCanaries"`
	// Redacted is set if the caller may not read the service. Name is then a pseudonym, and only Last is kept.
	Redacted bool `codec:"Redacted,omitempty" json:",omitempty"`
}

// Check validates the command.
func (c *SetDrain) Check() error {
	if err := c.Target.Check(); err != nil {
		return err
	}
	return checkDrainText("reason", c.Reason, maxDrainReason)
}

// PlanDrain returns the effect of a command, or its refusal.
func (t Table) PlanDrain(c catalog.Table, cmd *SetDrain) (*DrainEffect, error) {
	target, err := t.resolveNode(c, cmd.Target)
	if err != nil {
		return nil, err
	}
	old := t.drains.get(target)
	switch {
	case old != nil || isRegistered(c, target):
	case target.ServiceID != "":
		return nil, invalidDrain("%s is not in the catalog", target)
	case !cmd.Force:
		return nil, &mvcc.Error{Code: mvcc.Conflict, Text: fmt.Sprintf("%s is not in the catalog", target)}
	}
	effect := &DrainEffect{Target: target, Changed: old == nil || (cmd.Reason != "" && cmd.Reason != old.Reason)}
	t.countServices(c, effect, func(*catalog.Service) bool { return true })
	if err := effect.Refusal(); err != nil && !cmd.Force {
		return nil, err
	}
	return effect, nil
}

// Refusal returns the error for a drain with this effect that is not forced, or nil.
func (e *DrainEffect) Refusal() error {
	var last []string
	for _, s := range e.Services {
		if s.Last && s.Available > 0 {
			last = append(last, strconv.Quote(s.Name)+" (only instances with warnings would remain)")
		} else if s.Last {
			last = append(last, strconv.Quote(s.Name))
		}
	}
	if last == nil {
		return nil
	}
	if more := len(last) - maxNamedServices; more > 0 {
		last = append(last[:maxNamedServices], fmt.Sprintf("and %d more services", more))
	}
	return &mvcc.Error{Code: mvcc.Conflict, Text: "that would take the last available instance of " + strings.Join(last, ", ")}
}

// PlanUndrain returns the effect of a command, or its refusal.
func (t Table) PlanUndrain(c catalog.Table, cmd *DeleteDrain) (*DrainEffect, error) {
	target, err := withOnlyNode(cmd.Target, t.drainedNodes(cmd.Target))
	if err != nil {
		return nil, err
	}
	if target.Node == "" { // there is no such drain, but the result can show that the node has one
		target, _ = withOnlyNode(target, registeredNodes(c, target))
	}
	ended := t.drains.get(target)
	effect := &DrainEffect{Target: target, Changed: ended != nil}
	t.countServices(c, effect, func(s *catalog.Service) bool {
		return t.traffic(s.Name).policy.drains(s) || slices.ContainsFunc(t.DrainsOf(s), func(d *Drain) bool { return d != ended })
	})
	return effect, nil
}

// resolveNode adds the node to a target that lacks it. An instance that is drained and gone keeps its node, so that
// the command can be repeated.
func (t Table) resolveNode(c catalog.Table, target DrainTarget) (DrainTarget, error) {
	if target.Node != "" {
		return target, nil
	}
	nodes := registeredNodes(c, target)
	if nodes == nil {
		nodes = t.drainedNodes(target)
	}
	return withOnlyNode(target, nodes)
}

// registeredNodes returns the nodes on which the instance of a target is registered.
func registeredNodes(c catalog.Table, target DrainTarget) (nodes []string) {
	instances, _ := c.Instances(&catalog.Instances{Service: target.Service}, nil)
	for _, in := range instances {
		if in.Service.ID == target.ServiceID {
			nodes = append(nodes, in.Service.Node)
		}
	}
	return nodes
}

// drainedNodes returns the nodes on which the instance of a target is drained.
func (t Table) drainedNodes(target DrainTarget) (nodes []string) {
	for _, d := range t.drains.Prefix(drainPrefix(target.Service), nil) {
		if d.Target.ServiceID == target.ServiceID {
			nodes = append(nodes, d.Target.Node)
		}
	}
	return nodes
}

// withOnlyNode gives a target without a node the only candidate, if there is any.
func withOnlyNode(target DrainTarget, candidates []string) (DrainTarget, error) {
	switch {
	case target.Node != "" || len(candidates) == 0:
	case len(candidates) > 1:
		return target, invalidDrain("%s exists on %d nodes; specify the node", target, len(candidates))
	default:
		target.Node = candidates[0]
	}
	return target, nil
}

// countServices adds the services that its target touches to an effect. drained reports whether a
// selected instance is drained after the change.
func (t Table) countServices(c catalog.Table, effect *DrainEffect, drained func(*catalog.Service) bool) {
	target, names := effect.Target, map[string]string{}
	if detail, _ := c.NodeServices(&catalog.NodeServices{Node: target.Node}, nil); detail != nil {
		for _, s := range detail.Services {
			if target.Selects(s) {
				names[fold(s.Name)] = s.Name
			}
		}
	}
	count := drainCount{Table: t, catalog: c, target: target, drained: drained, withDrains: map[string]bool{}}
	for node := range t.nodesWithDrains {
		count.withDrains[node] = true
	}
	effect.Services = make([]DrainedService, 0, len(names))
	for _, key := range slices.Sorted(maps.Keys(names)) {
		s, lost := count.service(names[key])
		effect.Services = append(effect.Services, s)
		if len(lost) > 0 && s.Available > 0 {
			effect.LostTags = append(effect.LostTags, LostTags{s.Name, lost})
		}
	}
}

// drainCount counts instances before and after a change. The log waits for it, so it looks up checks and drains
// only on the few nodes that have a failing check or a drain.
type drainCount struct {
	Table
	catalog catalog.Table
	target  DrainTarget
	drained func(*catalog.Service) bool
	// withDrains holds the nodes that have any drain, in lower case.
	withDrains map[string]bool
}

// before returns the state of an instance before the change. node is the name of its node in lower case.
func (d *drainCount) before(s *catalog.Service, node string, p *TrafficPolicy) (g grade, excluded bool) {
	excluded = p.drains(s) || (d.withDrains[node] && d.drains.of(s) != nil)
	for range d.failing.Prefix(node, nil) { // this also finds longer names, but allocates no key
		return gradeOf(&Entry{Checks: slices.Concat(d.owned(node, ""), d.owned(node, s.ID))}, p), excluded
	}
	return passing, excluded
}

// takenTags returns the tags of the available instances that the change takes, by their lower case.
func (d *drainCount) takenTags(service string, p *TrafficPolicy) map[string]string {
	tags := map[string]string{}
	for _, s := range d.catalog.ServicesOn(service, d.target.Node) {
		if g, excluded := d.before(s, fold(s.Node), p); g >= warning && !excluded && d.target.Selects(s) && d.drained(s) {
			for _, tag := range s.Tags {
				tags[fold(tag)] = tag
			}
		}
	}
	return tags
}

// service returns the counts of a service, and the tags that lose their last available instance.
func (d *drainCount) service(name string) (DrainedService, []string) {
	out, policy, targetNode := DrainedService{Name: name}, d.traffic(name).policy, fold(d.target.Node)
	if strings.Contains(name, "\x00") { // no query finds such a service
		return out, nil
	}
	lost := d.takenTags(name, policy)
	bestBefore, bestAfter := unusable, unusable
	var rulesBefore, rulesAfter usedRules
	for s := range d.catalog.InstancesOf(name) {
		node := fold(s.Node)
		grade, excluded := d.before(s, node, policy)
		if !excluded {
			bestBefore = max(bestBefore, grade)
			rulesBefore.add(policy, s, grade)
		}
		if node == targetNode && d.target.Selects(s) {
			out.Selected++
			if excluded = d.drained(s); excluded {
				out.Drained++
			}
		}
		if excluded {
			continue
		}
		rulesAfter.add(policy, s, grade)
		if bestAfter = max(bestAfter, grade); grade >= warning {
			out.Available++
			for i := 0; len(lost) > 0 && i < len(s.Tags); i++ {
				delete(lost, fold(s.Tags[i]))
			}
		}
	}
	out.Last, out.OnlyCanaries = bestAfter < bestBefore, rulesAfter.onlyCanaries() && !rulesBefore.onlyCanaries()
	return out, slices.Sorted(maps.Values(lost))
}

// usedRules collects the percentage rules of available instances.
type usedRules struct {
	matched []int
	// claimed is the sum of their shares. others is set by an instance without a percentage.
	claimed int
	others  bool
}

func (u *usedRules) add(p *TrafficPolicy, s *catalog.Service, g grade) {
	switch at := p.Match(s); {
	case g < warning:
	case at < 0 || p.Weights[at].Percent == 0:
		u.others = true
	case !slices.Contains(u.matched, at):
		u.matched, u.claimed = append(u.matched, at), u.claimed+p.Weights[at].share()
	}
}

func (u *usedRules) onlyCanaries() bool { return !u.others && u.claimed > 0 && u.claimed < wholeShare }

// grade ranks instances by the clients that use them. A drain needs force if it lowers the best grade of a service,
// because many clients accept only passing instances.
type grade int

const (
	unusable grade = iota
	failsOpenOnFailedNode
	failsOpen
	warning
	passing
)

func gradeOf(e *Entry, p *TrafficPolicy) grade {
	switch {
	case e.Worst() == Passing:
		return passing
	case e.Worst() == Warning:
		return warning
	case p == nil || p.MinHealthyPercent == 0 || e.inMaintenance():
		return unusable
	case e.onFailedNode():
		return failsOpenOnFailedNode
	}
	return failsOpen
}

// AdmitDrain returns an error if a new drain would exceed the limit for its kind of target.
func (t Table) AdmitDrain(target DrainTarget) error {
	limit, scope := maxNodeDrains, "nodes"
	if target.Service != "" {
		limit, scope = maxInstanceDrains, fmt.Sprintf("instances of %q", target.Service)
	}
	count := 0
	for _, d := range t.drains.Prefix(drainPrefix(target.Service), nil) {
		if d.Target.ServiceID == target.ServiceID && (target.Node == "" || catalog.SameName(d.Target.Node, target.Node)) {
			return nil
		}
		count++
	}
	if count >= limit {
		return invalidDrain("the limit is %d drained %s, and there are %d; end the drains of those that are gone", limit, scope, count)
	}
	return nil
}
