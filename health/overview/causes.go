package overview

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// class is the kind and severity of a cause or a change.
type class struct {
	kind     Kind
	severity Severity
}

// precedence decides between the reasons of one instance. Those of its node come first, so that they form one entry.
var precedence = []class{
	{NodeFailed, Critical}, {NodeMaintenance, Planned}, {NodeDrain, Planned}, {NodeCheck, Critical},
	{Maintenance, Planned}, {Drain, Planned}, {Policy, Planned}, {Check, Critical},
	{NodeCheck, Warning}, {Check, Warning},
}

// classOf classifies a stored check. Its severity is OK unless the status is critical or a warning.
func classOf(c *health.Check) class {
	ofNode, kind := c.ServiceID == "", Check
	if ofNode {
		kind = NodeCheck
	}
	switch {
	case c.Status == health.Warning:
		return class{kind, Warning}
	case c.Status != health.Critical:
		return class{kind, OK}
	case ofNode && c.ID == health.SerfHealth:
		return class{NodeFailed, Critical}
	case ofNode && c.ID == health.NodeMaintenance:
		return class{NodeMaintenance, Planned}
	case !ofNode && c.ID == health.ServiceMaintenancePrefix+c.ServiceID:
		return class{Maintenance, Planned}
	}
	return class{kind, Critical}
}

// reason is why one instance needs attention. It has a check, a drain, or neither if the policy drains it.
type reason struct {
	class
	check *health.Check
	drain *health.Drain
	// fails is a critical check of an instance whose reason is planned.
	fails *health.Check
}

// reasonOf returns the reason of an instance that takes precedence, if it has any.
func reasonOf(t health.Table, e *health.Entry) (best reason, found bool) {
	consider := func(r reason) {
		if rank := slices.Index(precedence, r.class); rank >= 0 && (!found || rank < slices.Index(precedence, best.class)) {
			best, found = r, true
		}
	}
	var fails *health.Check
	for _, c := range e.Checks {
		if c.Status != health.Passing && t.Check(c.Node, c.ID) == c { // the check of a drain is not stored
			consider(reason{class: classOf(c), check: c})
			if fails == nil && classOf(c).severity == Critical && !hasNoResult(c) {
				fails = c
			}
		}
	}
	if e.Drained() {
		consider(reason{class: class{Policy, Planned}})
		for _, d := range t.DrainsOf(e.Service) {
			consider(reason{class: class{drainKind(d), Planned}, drain: d})
		}
	}
	if best.severity == Planned {
		best.fails = fails
	}
	return best, found
}

func drainKind(d *health.Drain) Kind {
	if d.Target.ServiceID == "" {
		return NodeDrain
	}
	return Drain
}

// details returns the name of the check if it matters, and its output or the operator's reason.
func (r reason) details() (check, output string) {
	switch r.kind {
	case NodeDrain, Drain:
		return "", r.drain.Reason
	case NodeMaintenance, Maintenance:
		return "", r.check.Notes
	case NodeCheck, Check:
		return cmp.Or(r.check.Name, r.check.ID), r.check.Output
	}
	return "", ""
}

// causeKey is what the instances of one cause have in common. The checks of one service share a cause whatever
// their names, which often differ by instance.
type causeKey struct {
	class
	service *Service
	// label is the name of a node's check, or the operator's reason.
	label string
	// starting is set if the instances await their first result.
	starting bool
}

func (r reason) key(s *Service) causeKey {
	switch check, output := r.details(); r.kind {
	case NodeFailed, NodeMaintenance, NodeDrain:
		return causeKey{class: r.class, label: output}
	case NodeCheck:
		return causeKey{class: r.class, label: check}
	case Check:
		return causeKey{class: r.class, service: s}
	default:
		return causeKey{class: r.class, service: s, label: output}
	}
}

// cause collects a [Cause].
type cause struct {
	Cause
	nodes    map[string]bool
	affected map[*Service]int
	// services has the keys of affected in the order of their addition, which is worst first.
	services []*Service
	// mixed is set if the checks have different names.
	mixed bool
	// failing counts the instances of a planned cause that also fail, and failed is one of their checks.
	failing int
	failed  *health.Check
	// restarts is set if the instances continue a crash loop.
	restarts bool
	// undated counts the onsets that are still to be found in the history.
	undated int
	// due is as in [Start], or zero.
	due int64
}

func (c *cause) began(at int64) {
	c.Since, c.Latest = min(cmp.Or(c.Since, at), at), max(c.Latest, at)
}

// causes groups instances by their reason.
type causes struct {
	all   []*cause
	byKey map[causeKey]*cause
	// checks holds the checks whose last status change is still to be found in the history, and drained likewise the
	// instances that a policy drains, by service.
	checks  map[place]*cause
	drained map[string]map[place]*cause
}

func newCauses() *causes {
	return &causes{byKey: map[causeKey]*cause{}, checks: map[place]*cause{}, drained: map[string]map[place]*cause{}}
}

// add counts an instance of s if it needs attention. Services must be added worst first.
func (all *causes) add(src *Source, s *Service, e *health.Entry) {
	r, ok := reasonOf(src.Health, e)
	if !ok {
		return
	}
	key, due := r.key(s), StartingUntil(e, src.StartOf)
	key.starting = due > src.At
	c := all.of(key)
	if key.starting {
		c.due = min(cmp.Or(c.due, due), due)
	}
	check, output := r.details()
	c.mixed = c.mixed || (c.Instances > 0 && check != c.Check)
	if c.Instances == 0 || (c.Output == "" && output != "") {
		c.Check, c.Output = check, output
	}
	if r.fails != nil {
		c.failing, c.failed = c.failing+1, cmp.Or(c.failed, r.fails)
	}
	if c.Instances == 0 && r.class == (class{Check, Critical}) && !key.starting && src.Restarts != nil {
		c.restarts = src.Restarts(s.Name)
	}
	c.Instances++
	if e.Canary() {
		c.Canaries++
	}
	c.affected[s]++
	if c.affected[s] == 1 {
		c.services = append(c.services, s)
	}
	c.nodes[e.Node.Name] = true
	switch {
	case r.drain != nil:
		c.began(r.drain.At)
	case r.check != nil:
		await(all.checks, placeOf(r.check.Node, r.check.ID), c)
	default:
		if all.drained[fold(s.Name)] == nil {
			all.drained[fold(s.Name)] = map[place]*cause{}
		}
		await(all.drained[fold(s.Name)], placeOf(e.Service.Node, e.Service.ID), c)
	}
}

func (all *causes) of(key causeKey) *cause {
	c := all.byKey[key]
	if c == nil {
		c = &cause{Cause: Cause{Kind: key.kind, Severity: key.severity}, nodes: map[string]bool{}, affected: map[*Service]int{}}
		if key.service != nil {
			c.Service = key.service.Name
		}
		all.byKey[key], all.all = c, append(all.all, c)
	}
	return c
}

func await(undated map[place]*cause, p place, c *cause) {
	if undated[p] == nil {
		undated[p] = c
		c.undated++
	}
}

func found(undated map[place]*cause, p place, at int64) {
	if c := undated[p]; c != nil {
		delete(undated, p)
		c.undated--
		c.began(at)
	}
}

// date looks for onsets in a step. Steps must be passed newest first.
func (all *causes) date(s Step) {
	for _, change := range s.Changes {
		switch now := change.After.(type) {
		case *health.Check:
			if old, _ := change.Before.(*health.Check); old == nil || old.Status != now.Status {
				found(all.checks, placeOf(now.Node, now.ID), s.At)
			}
		case *catalog.Service:
			if undated := all.drained[fold(now.Name)]; len(undated) > 0 {
				policy, _ := s.Health.TrafficPolicy(now.Name, nil)
				if old, _ := change.Before.(*catalog.Service); old == nil || fold(old.Name) != fold(now.Name) || !drains(policy, old) {
					found(undated, placeOf(now.Node, now.ID), s.At)
				}
			}
		case *health.TrafficPolicy:
			old, _ := change.Before.(*health.TrafficPolicy)
			undated := all.drained[fold(now.Service)]
			for p := range undated {
				if in := s.Catalog.Instance(p.node, p.id); in != nil && !drains(old, in) {
					found(undated, p, s.At)
				}
			}
		}
	}
}

// drains reports whether a policy, which may be nil, drains an instance.
func drains(p *health.TrafficPolicy, s *catalog.Service) bool {
	rule := p.Match(s)
	return rule >= 0 && p.Weights[rule].Drains()
}

// worseCause orders causes by the share that their worst service has lost. Warnings cost no instance.
func worseCause(a, b *cause) int {
	return cmp.Or(
		trueFirst(a.Severity != Warning, b.Severity != Warning),
		trueFirst(a.due == 0, b.due == 0),
		cmp.Compare(b.services[0].lost(), a.services[0].lost()),
		trueFirst(a.Severity == Critical, b.Severity == Critical),
		cmp.Compare(b.affected[b.services[0]], a.affected[a.services[0]]),
	)
}

// report adds the worst causes to r, and their positions to their services.
func (all *causes) report(r *Report, limit int) {
	slices.SortStableFunc(all.all, worseCause)
	r.Totals.Causes = len(all.all)
	for i, c := range all.all {
		if c.due > 0 && len(r.Starts) < maxStarts {
			r.Starts = append(r.Starts, Start{Instances: c.Instances, Due: c.due, Only: c.Instances == c.services[0].Total && !c.services[0].FailOpen, Cause: i})
		}
		if c.Severity == Critical {
			r.Totals.Failing += c.Instances
		} else if c.Severity == Warning {
			r.Totals.Warned += c.Instances
		}
	}
	for i, c := range first(all.all, limit) {
		r.Causes = append(r.Causes, c.finish())
		for _, s := range c.services {
			s.Causes = first(append(s.Causes, i), maxNames)
		}
	}
}

func (c *cause) finish() Cause {
	out := c.Cause
	out.Service, out.Check, out.Output = cut(c.Service), cut(c.Check), cut(c.Output)
	if c.undated > 0 {
		out.Since = 0
	}
	out.NodeCount, out.ServiceCount = len(c.nodes), len(c.services)
	for _, name := range first(slices.Sorted(maps.Keys(c.nodes)), maxNames) {
		out.Nodes = append(out.Nodes, cut(name))
	}
	for _, s := range first(c.services, maxNames) {
		out.Services = append(out.Services, Affected{cut(s.Name), c.affected[s], s.Available, s.Total, s.FailOpen})
	}
	out.Text = out.describe(c.mixed)
	switch {
	case c.restarts:
		out.Text += ", in a crash loop"
	case c.failing > 0:
		check := checkPhrase(cut(cmp.Or(c.failed.Name, c.failed.ID)), c.failing > 1)
		subject := fmt.Sprint(c.failing, plural(c.failing, " instance ", " instances "))
		if c.Service != "" && c.failing == c.Instances {
			subject = ""
		}
		out.Text += ", and " + subject + plural(c.failing, "also fails ", "also fail ") + check
	}
	return out
}
