package health

import (
	"fmt"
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
	target, err := t.resolve(c, cmd.Target)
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
	effect := &DrainEffect{Target: target, Changed: old == nil || cmd.Reason != "" && cmd.Reason != old.Reason}
	effect.Services = t.drainedServices(c, target, func(*catalog.Service) bool { return true })
	var last []string
	for _, s := range effect.Services {
		if s.Last && s.Available > 0 {
			last = append(last, strconv.Quote(s.Name)+" (only instances with warnings would remain)")
		} else if s.Last {
			last = append(last, strconv.Quote(s.Name))
		}
	}
	if last == nil || cmd.Force {
		return effect, nil
	}
	if more := len(last) - maxNamedServices; more > 0 {
		last = append(last[:maxNamedServices], fmt.Sprintf("and %d more services", more))
	}
	return nil, &mvcc.Error{Code: mvcc.Conflict, Text: "that would take the last available instance of " + strings.Join(last, ", ")}
}

// PlanUndrain returns the effect of a command, or its refusal.
func (t Table) PlanUndrain(c catalog.Table, cmd *DeleteDrain) (*DrainEffect, error) {
	target, err := onOneNode(cmd.Target, t.drainedNodes(cmd.Target))
	if err != nil {
		return nil, err
	}
	if target.Node == "" { // there is no such drain, but the result can show that the node has one
		target, _ = onOneNode(target, registeredNodes(c, target))
	}
	ended := t.drains.get(target)
	return &DrainEffect{Target: target, Changed: ended != nil, Services: t.drainedServices(c, target, func(s *catalog.Service) bool {
		return t.traffic(s.Name).policy.drains(s) || slices.ContainsFunc(t.DrainsOf(s), func(d *Drain) bool { return d != ended })
	})}, nil
}

// resolve adds the node to a target that lacks it. An instance that is drained and gone keeps its node, so that
// the command can be repeated.
func (t Table) resolve(c catalog.Table, target DrainTarget) (DrainTarget, error) {
	if target.Node != "" {
		return target, nil
	}
	nodes := registeredNodes(c, target)
	if nodes == nil {
		nodes = t.drainedNodes(target)
	}
	return onOneNode(target, nodes)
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

// onOneNode gives a target without a node the only candidate, if there is any.
func onOneNode(target DrainTarget, candidates []string) (DrainTarget, error) {
	switch {
	case target.Node != "" || len(candidates) == 0:
	case len(candidates) > 1:
		return target, invalidDrain("%s exists on %d nodes; specify the node", target, len(candidates))
	default:
		target.Node = candidates[0]
	}
	return target, nil
}

// drainedServices counts the instances of the services that a target touches. drained reports whether a
// selected instance is drained after the change.
func (t Table) drainedServices(c catalog.Table, target DrainTarget, drained func(*catalog.Service) bool) []DrainedService {
	names := map[string]string{}
	if detail, _ := c.NodeServices(&catalog.NodeServices{Node: target.Node}, nil); detail != nil {
		for _, s := range detail.Services {
			if target.Selects(s) {
				names[fold(s.Name)] = s.Name
			}
		}
	}
	out := make([]DrainedService, 0, len(names))
	for _, name := range names {
		out = append(out, t.drainedService(c, name, target, drained))
	}
	slices.SortFunc(out, func(a, b DrainedService) int { return strings.Compare(fold(a.Name), fold(b.Name)) })
	return out
}

func (t Table) drainedService(c catalog.Table, name string, target DrainTarget, drained func(*catalog.Service) bool) DrainedService {
	out, traffic := DrainedService{Name: name}, t.traffic(name)
	entries, _ := t.join(c, &ServiceQuery{Service: name}, nil)
	bestBefore, bestAfter := unusable, unusable
	var rulesBefore, rulesAfter usedRules
	for i := range entries {
		e := &entries[i]
		grade, excluded := gradeOf(e, traffic.policy), traffic.drained(e.Service)
		if !excluded {
			bestBefore = max(bestBefore, grade)
			rulesBefore.add(traffic.policy, e.Service, grade)
		}
		if target.Selects(e.Service) {
			out.Selected++
			if excluded = drained(e.Service); excluded {
				out.Drained++
			}
		}
		if excluded {
			continue
		}
		rulesAfter.add(traffic.policy, e.Service, grade)
		if bestAfter = max(bestAfter, grade); grade >= warning {
			out.Available++
		}
	}
	out.Last, out.OnlyCanaries = bestAfter < bestBefore, rulesAfter.onlyCanaries() && !rulesBefore.onlyCanaries()
	return out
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
