package overview

import (
	"cmp"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// event is a change to one node, instance or traffic policy.
type event struct {
	class
	// service, node and id identify what has changed. service is empty for a change to a node, and
	// node is empty for a change to a traffic policy.
	service, node, id string
	check, output     string
	// unknownStatus is the check's new status if that is unknown, and otherwise empty.
	unknownStatus string
}

// changeKey groups events: those with equal keys are merged into one [Change] if they are close in
// time.
type changeKey struct {
	class
	service, nodeCheck, unknownStatus string
}

// change accumulates the events of a [Change] while a report is being built.
type change struct {
	latest         event
	newest, oldest int64
	events         int
	targets        map[place]bool
	// mixed is set if the checks in the merged events do not all have the same name.
	mixed bool
	// interrupted is set once an older event of the opposite kind has been seen: a node that came
	// back before these nodes went down, or the reverse. A still older event then belongs to a
	// separate outage. It is merged only if it concerns one of the targets, which is then flapping.
	interrupted bool
}

// changes builds the list of recent changes for a report. It merges similar events, and omits those
// that the caller may not read.
type changes struct {
	src   Source
	limit int
	all   []*change
	// open holds, for each key, the oldest [change] that has been built so far. Events arrive
	// newest first, so that is the only change into which the next event can be merged.
	open map[changeKey]*change
}

func newChanges(src Source, limit int) *changes {
	return &changes{src: src, limit: limit, open: map[changeKey]*change{}}
}

// add records the events of one step of the history. The caller must pass the steps newest first.
func (all *changes) add(s Step) {
	for _, c := range slices.Backward(s.Changes) {

		if old, now, ok := rows[*health.Check](c); ok {
			all.check(s, old, now)
		} else if old, now, ok := rows[*catalog.Service](c); ok {
			all.instance(s, old, now)
		} else if old, now, ok := rows[*catalog.Node](c); ok {
			all.node(s, old, now)
		} else if old, now, ok := rows[*health.Drain](c); ok {
			all.drain(s, old, now)
		} else if old, now, ok := rows[*health.TrafficPolicy](c); ok {
			all.note(s, event{class: class{Policy, Info}, service: cmp.Or(now, old).Service})
		}
	}
}

func (all *changes) node(s Step, old, now *catalog.Node) {
	switch {
	case old == nil:
		all.note(s, event{class: class{NodeJoined, Info}, node: now.Name})
	case now == nil:
		all.note(s, event{class: class{NodeRemoved, Info}, node: old.Name})
	}
}

func (all *changes) instance(s Step, old, now *catalog.Service) {
	note := func(kind Kind, in *catalog.Service) {
		all.note(s, event{class: class{kind, Info}, service: in.Name, node: in.Node, id: in.ID})
	}
	if old != nil && now != nil && fold(old.Name) == fold(now.Name) {
		if old.ModifyIndex != now.ModifyIndex {
			note(Updated, now)
		}
		return
	}
	if now != nil {
		note(Registered, now)
	}
	// If the whole node was removed, report only that event, and not each of its instances.
	if old != nil && s.has(old.Node, "") {
		note(Deregistered, old)
	}
}

// has reports whether an instance exists after the step. If id is empty, it reports whether the
// node exists.
func (s Step) has(node, id string) bool {
	if id != "" {
		return s.Catalog.Instance(node, id) != nil
	}
	n, _ := s.Catalog.Node(&catalog.NodeQuery{Name: node}, nil)
	return n != nil
}

func (all *changes) check(s Step, old, now *health.Check) {
	if old != nil && now != nil && old.Status == now.Status {
		return
	}
	row := cmp.Or(now, old)
	r := reason{class: classOf(row), check: row}
	e := event{class: r.class, node: row.Node, id: row.ServiceID, unknownStatus: r.unknownStatus()}
	e.check, e.output = r.details()
	if e.id != "" {
		e.service = row.ServiceName
	}
	switch {
	case now == nil:
		if e.severity != Planned || !s.has(e.node, e.id) {
			return
		}
		e.severity, e.output = OK, ""
	case old == nil:
		// Ignore a new check that passes, and a new check that has no output because it has not run
		// yet.
		if e.severity == OK || (e.check != "" && e.output == "") {
			return
		}
	case e.severity == OK:
		e.output = ""
		if classOf(old).kind == NodeFailed {
			e.kind, e.check = NodeFailed, ""
		}
	}
	all.note(s, e)
}

func (all *changes) drain(s Step, old, now *health.Drain) {
	d := cmp.Or(now, old)
	e := event{class: class{drainKind(d), OK}, service: d.Target.Service, node: d.Target.Node, id: d.Target.ServiceID}
	if now != nil {
		e.severity, e.output = Planned, d.Reason
	}
	all.note(s, e)
}

func (all *changes) note(s Step, e event) {
	key := changeKey{class: e.class, service: fold(e.service), unknownStatus: e.unknownStatus}
	if e.kind == NodeCheck {
		key.nodeCheck = e.check
	}
	if e.kind == NodeFailed && all.sees(e) {
		all.interruptOpposite(key)
	}
	c := all.open[key]
	merges := c != nil && c.oldest-s.At <= mergeMillis && (!c.interrupted || c.targets[placeOf(e.node, e.id)])
	if (!merges && len(all.all) == all.limit) || !all.sees(e) {
		return
	}
	if !merges {
		c = &change{latest: e, newest: s.At, targets: map[place]bool{}}
		all.open[key], all.all = c, append(all.all, c)
	}
	c.oldest, c.mixed = s.At, c.mixed || e.check != c.latest.check
	c.targets[placeOf(e.node, e.id)] = true
	c.events++
}

// interruptOpposite interrupts the open change of nodes that came back if key stands for a node that
// went down, and the reverse.
func (all *changes) interruptOpposite(key changeKey) {
	if key.severity == OK {
		key.severity = Critical
	} else {
		key.severity = OK
	}
	if c := all.open[key]; c != nil {
		c.interrupted = true
	}
}

func (all *changes) sees(e event) bool {
	return (e.kind == Policy || all.src.SeesNode(e.node)) && ((e.kind != Policy && e.id == "") || all.src.SeesService(e.service))
}

func (all *changes) list() []Change {
	out := make([]Change, len(all.all))
	for i, c := range all.all {
		e := c.latest
		out[i] = Change{
			Time: c.newest, Kind: e.kind, Severity: e.severity, Service: truncate(e.service), Node: truncate(e.node), ServiceID: truncate(e.id),
			Text: c.describe(), Output: truncate(e.output), Count: len(c.targets),
		}
	}
	return out
}
