package overview

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/text/wording"
)

// class is the kind and severity of a cause or a change.
type class struct {
	kind     Kind
	severity Severity
}

// precedence decides which reason is reported for an instance that has several; earlier entries
// win. Reasons that concern the whole node come first, so that all instances on that node are
// reported under one cause.
var precedence = []class{
	{NodeFailed, Critical}, {NodeMaintenance, Planned}, {NodeDrain, Planned}, {NodeCheck, Critical},
	{Maintenance, Planned}, {Drain, Planned}, {Policy, Planned}, {Check, Critical},
	{NodeCheck, Warning}, {Check, Warning},
}

// rank returns the position of c in [precedence], or -1 for a class that needs no attention.
func (c class) rank() int { return slices.Index(precedence, c) }

// KindOf returns what a failure of the check with the given ID means: [NodeFailed],
// [NodeMaintenance], [Maintenance], or [Check] for an ordinary check of a node or an instance.
func KindOf(checkID string) Kind {
	switch {
	case checkID == health.SerfHealth:
		return NodeFailed
	case checkID == health.NodeMaintenance:
		return NodeMaintenance
	case strings.HasPrefix(checkID, health.ServiceMaintenancePrefix):
		return Maintenance
	}
	return Check
}

// Obstacles returns the checks whose status keeps discovery from returning an instance, unless its
// service fails open. Those are the critical checks. With onlyPassing, they also include the checks
// with a warning or an unknown status.
func Obstacles(e *health.Entry, onlyPassing bool) (checks []*health.Check) {
	for _, c := range e.Checks {
		if c.Status == health.Critical || (onlyPassing && c.Status != health.Passing) {
			checks = append(checks, c)
		}
	}
	return checks
}

// MainObstacle returns the one of the [Obstacles] that a [Report] would name, and its kind. The
// results are zero if the instance has no obstacle or is drained.
func MainObstacle(e *health.Entry, onlyPassing bool) (*health.Check, Kind) {
	obstacles := Obstacles(e, onlyPassing)
	if len(obstacles) == 0 || e.Drained() {
		return nil, ""
	}
	main := slices.MinFunc(obstacles, func(a, b *health.Check) int { return classOf(a).rank() - classOf(b).rank() })
	return main, classOf(main).kind
}

// classOf classifies a stored check. An unknown status has the severity of a warning.
func classOf(c *health.Check) class {
	ofNode, kind := c.ServiceID == "", Check
	if ofNode {
		kind = NodeCheck
	}
	switch {
	case c.Status == health.Passing:
		return class{kind, OK}
	case c.Status != health.Critical:
		return class{kind, Warning}
	case ofNode && KindOf(c.ID) == NodeFailed:
		return class{NodeFailed, Critical}
	case ofNode && KindOf(c.ID) == NodeMaintenance:
		return class{NodeMaintenance, Planned}
	case !ofNode && c.ID == health.ServiceMaintenancePrefix+c.ServiceID:
		return class{Maintenance, Planned}
	}
	return class{kind, Critical}
}

// reason says why one instance needs attention. Either check or drain is set, unless the reason is
// that the traffic policy gives the instance weight 0.
type reason struct {
	class
	check *health.Check
	drain *health.Drain
	// fails is a failing check of an instance that is also out of service on purpose, for example
	// because it is drained. It is nil otherwise.
	fails *health.Check
}

// reasonOf returns the reason why an instance needs attention, choosing by precedence if there are
// several. found is false if the instance needs no attention.
func reasonOf(t health.Table, e *health.Entry) (best reason, found bool) {
	consider := func(r reason) {
		if r.rank() >= 0 && (!found || r.rank() < best.rank()) {
			best, found = r, true
		}
	}
	var fails *health.Check
	for _, c := range Obstacles(e, true) {
		// Skip the synthetic check that represents a drain, which is not stored in the table.
		// Drains are handled below.
		if t.Check(c.Node, c.ID) == c {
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

// details returns the texts to show for a reason. For an ordinary check, they are the check's name
// and output. For a drain or maintenance mode, check is empty and output is the reason that the
// operator gave.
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

// unknownStatus returns the status of the reason's check if that status is unknown, and otherwise "".
func (r reason) unknownStatus() string {
	if r.check == nil || r.check.Status.Known() {
		return ""
	}
	return truncate(string(r.check.Status))
}

// causeKey groups instances into causes: instances with equal keys are reported together. For
// service checks, the key omits the check's name, because the same check often has a different name
// on each instance.
type causeKey struct {
	class
	service *Service
	// label is the name of a failing node check, or the reason that the operator gave for a drain
	// or maintenance mode.
	label string
	// starting is set if the instances are still waiting for their first check result.
	starting bool
	// unknownStatus is the status of the check if that is not passing, warning or critical.
	// Otherwise it is empty.
	unknownStatus string
}

func (r reason) key(s *Service) causeKey {
	switch check, output := r.details(); r.kind {
	case NodeFailed, NodeMaintenance, NodeDrain:
		return causeKey{class: r.class, label: output}
	case NodeCheck:
		return causeKey{class: r.class, label: check, unknownStatus: r.unknownStatus()}
	case Check:
		return causeKey{class: r.class, service: s, unknownStatus: r.unknownStatus()}
	default:
		return causeKey{class: r.class, service: s, label: output}
	}
}

// cause accumulates the instances of a [Cause] while a report is being built.
type cause struct {
	Cause
	nodes    map[string]bool
	affected map[*Service]int
	// services lists the keys of affected in the order in which they were added, which puts the
	// worst affected service first.
	services []*Service
	// mixed is set if the failing checks of this cause do not all have the same name.
	mixed bool
	// unknownStatus is the status of the checks if it is unknown, and otherwise empty.
	unknownStatus string
	// failing counts the instances that are out of service on purpose, but also fail a check.
	// failed is one such check.
	failing int
	failed  *health.Check
	// restarts is set if the instances' service is in a crash loop.
	restarts bool
	// undated counts the checks and instances of this cause whose problem has no start time yet,
	// because the search of the history has not found the change that began it.
	undated int
	// due is the earliest time at which the first check result of a starting instance becomes
	// overdue. It is zero unless the instances are starting.
	due int64
}

func (c *cause) began(at int64) {
	c.Since, c.Latest = min(cmp.Or(c.Since, at), at), max(c.Latest, at)
}

// causes groups instances by their reason.
type causes struct {
	all   []*cause
	byKey map[causeKey]*cause
	// checks and drained map the problems whose start time has yet to be found in the history to
	// their causes. checks holds the checks that are not passing. drained holds the instances to
	// which a traffic policy gives weight 0, by service.
	checks  map[place]*cause
	drained map[string]map[place]*cause
}

func newCauses() *causes {
	return &causes{byKey: map[causeKey]*cause{}, checks: map[place]*cause{}, drained: map[string]map[place]*cause{}}
}

// add assigns the instance e of service s to its cause, if the instance needs attention. The caller
// must add the worst affected services first.
func (all *causes) add(src *Source, s *Service, e *health.Entry) {
	r, ok := reasonOf(src.Health, e)
	if !ok {
		return
	}
	key, due := r.key(s), StartingUntil(e, src.History.StartOf)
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
	if c.Instances == 0 && r.class == (class{Check, Critical}) && !key.starting {
		c.restarts = src.History.Restarts(s.Name)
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
		c = &cause{Kind: key.kind, Severity: key.severity, nodes: map[string]bool{}, affected: map[*Service]int{}, unknownStatus: key.unknownStatus}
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

// findOnsets looks in one step of the history for the changes that began the current problems, and
// records their times in the causes. The caller must pass the steps newest first.
func (all *causes) findOnsets(s Step) {
	for _, change := range s.Changes {
		switch now := change.After.(type) {
		case *health.Check:
			if old, _ := change.Before.(*health.Check); old == nil || old.Status != now.Status {
				found(all.checks, placeOf(now.Node, now.ID), s.At)
			}
		case *catalog.Service:
			if undated := all.drained[fold(now.Name)]; len(undated) > 0 {
				policy, _ := s.Health.TrafficPolicy(now.Name, nil)
				if old, _ := change.Before.(*catalog.Service); old == nil || fold(old.Name) != fold(now.Name) || !policy.Drains(old) {
					found(undated, placeOf(now.Node, now.ID), s.At)
				}
			}
		case *health.TrafficPolicy:
			old, _ := change.Before.(*health.TrafficPolicy)
			undated := all.drained[fold(now.Service)]
			for p := range undated {
				if in := s.Catalog.Instance(p.node, p.id); in != nil && !old.Drains(in) {
					found(undated, p, s.At)
				}
			}
		}
	}
}

// worseCause sorts causes with the worst first, mainly by the fraction of unavailable instances in
// each cause's worst affected service. Starting instances sort after other unavailable ones.
// Warnings sort last, because they make no instance unavailable.
func worseCause(a, b *cause) int {
	return cmp.Or(
		trueFirst(a.Severity != Warning, b.Severity != Warning),
		trueFirst(a.due == 0, b.due == 0),
		cmp.Compare(b.services[0].lost(), a.services[0].lost()),
		trueFirst(a.Severity == Critical, b.Severity == Critical),
		cmp.Compare(b.affected[b.services[0]], a.affected[a.services[0]]),
	)
}

// report adds up to limit causes to r, worst first, and records in each affected service the
// indexes of its causes. It also computes r.Starts and the totals that depend on the causes.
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
	out.Service, out.Check, out.Output = truncate(c.Service), truncate(c.Check), truncate(c.Output)
	if c.undated > 0 {
		out.Since = 0
	}
	out.NodeCount, out.ServiceCount = len(c.nodes), len(c.services)
	for _, name := range first(slices.Sorted(maps.Keys(c.nodes)), maxNames) {
		out.Nodes = append(out.Nodes, truncate(name))
	}
	for _, s := range first(c.services, maxNames) {
		out.Services = append(out.Services, Affected{truncate(s.Name), c.affected[s], s.Available, s.Total, s.FailOpen})
	}
	out.Text = out.describe(c.mixed, c.unknownStatus)
	switch {
	case c.restarts:
		out.Text += ", in a crash loop"
	case c.failing > 0:
		check := checkPhrase(truncate(cmp.Or(c.failed.Name, c.failed.ID)), c.failing > 1)
		subject := wording.Count(c.failing, "instance", "instances") + " "
		if c.Service != "" && c.failing == c.Instances {
			subject = ""
		}
		out.Text += ", and " + subject + wording.Plural(c.failing, "also fails ", "also fail ") + check
	}
	return out
}
