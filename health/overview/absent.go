package overview

import (
	"cmp"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// Removal records how a service, or one of its tags, lost its last instance.
type Removal struct {
	Service string `codec:"Service"`
	Tag     string `codec:"Tag,omitempty" json:",omitempty"`
	// Node is the name of the node on which the last instance was registered.
	Node string `codec:"Node"`
	Time int64  `codec:"Time"`
	// Lost is set if the instance was removed together with its node, or while it was failing or in
	// a crash loop. If Lost is false, the instance was stopped deliberately or deregistered while
	// healthy, like a batch job that has finished.
	Lost bool `codec:"Lost"`
	// Failed is set if the instance was failing, or in a crash loop, when it was removed.
	Failed bool `codec:"Failed,omitempty" json:",omitempty"`
	// NodeGone is set if the instance was removed together with its node, and the node has not
	// registered again since.
	NodeGone bool `codec:"NodeGone" json:"-"`
}

// Listed reports whether the removal is recent enough to appear in a [Report] at the time now.
func (r Removal) Listed(now int64) bool { return now-r.Time < listedMillis }

// Removals remembers the services and tags that have lost their last instance. The zero value is empty.
type Removals struct {
	byService map[string]Removal
	byTag     tagRemovals
}

// Remember merges removals that this server saved before a restart, or that another server has
// sent. It ignores a removal if a later one is known for the same service or tag, or if the removal
// would exceed the size limits.
func (all *Removals) Remember(list []Removal) {
	for _, r := range list {
		switch known, ok := all.byService[fold(r.Service)]; {
		case len(r.Service)+len(r.Tag)+len(r.Node) > maxRemovalBytes:
		case r.Tag != "":
			all.byTag.add(r)
		case r.Time > known.Time && (ok || len(all.byService) <= 2*maxRemovals):
			// Add the removal even if the map then exceeds its limit by one entry. The next call of
			// Note evicts old removals.
			all.add(r)
		case r.Time == known.Time && r.Failed && ok:
			// This server already knows the removal, but did not see the crash loop begin. Adopt
			// the other server's knowledge that the instance had failed.
			known.Lost, known.Failed = true, true
			all.add(known)
		}
	}
}

func (all *Removals) add(r Removal) {
	if all.byService == nil {
		all.byService = map[string]Removal{}
	}
	all.byService[fold(r.Service)] = r
}

// Note records the services and tags that lose an instance in the step s. The caller must pass the
// steps in order.
func (all *Removals) Note(s Step) {
	var failing map[place]bool
	for _, c := range s.Changes {
		if n, ok := c.After.(*catalog.Node); ok && c.Before == nil {
			all.returned(n.Name)
		}
		old, now, _ := rows[*catalog.Service](c)
		all.byTag.note(s, old, now)
		if old == nil || (now != nil && now.Name == old.Name) || len(old.Name)+len(old.Node) > maxRemovalBytes || s.Catalog.HasInstance(old.Name, "") {
			continue
		}
		if failing == nil {
			failing = s.failingBefore()
		}
		gone, failed := !s.has(old.Node, ""), failing[placeOf(old.Node, old.ID)] || failing[placeOf(old.Node, "")]
		all.add(Removal{Service: old.Name, Node: old.Node, Time: s.At, Lost: gone || failed, Failed: failed, NodeGone: gone})
	}
	if len(all.byService) > 2*maxRemovals {
		kept := first(all.List(s.Catalog, s.At), maxRemovals)
		all.byService = make(map[string]Removal, len(kept))
		for _, r := range kept {
			all.byService[fold(r.Service)] = r
		}
	}
}

// NoteLoops marks a removal in the step s as a failure if its service is in a crash loop. Note
// alone can miss such a failure, because a crashing instance can be removed before its first check
// result. The caller must first pass s to both [Removals.Note] and [CrashLoops.Note].
func (all *Removals) NoteLoops(s Step, loops *CrashLoops) {
	for _, c := range s.Changes {
		old, ok := c.Before.(*catalog.Service)
		if !ok {
			continue
		}
		loop := loops.byService[fold(old.Name)]
		if r, ok := all.byService[fold(old.Name)]; ok && r.Time == s.At && loop.latest == s.At && loop.quick && loop.retries >= minRetries {
			r.Lost, r.Failed = true, true
			all.add(r)
		}
	}
}

func (all *Removals) returned(node string) {
	for key, r := range all.byService {
		if r.NodeGone && catalog.SameName(r.Node, node) {
			r.NodeGone = false
			all.byService[key] = r
		}
	}
}

// failingBefore returns the instances and nodes that were failing before the step. It considers
// only the checks that the step changed or removed, and ignores maintenance mode and checks without
// a result.
func (s Step) failingBefore() map[place]bool {
	failing := map[place]bool{}
	for _, c := range s.Changes {
		if old, ok := c.Before.(*health.Check); ok && classOf(old).severity == Critical && !hasNoResult(old) {
			failing[placeOf(old.Node, old.ServiceID)] = true
		}
	}
	return failing
}

// List returns the removals up to the time at, for the services that still have no instance in c.
// Recent removals with Lost set come first, and otherwise the order is newest first.
func (all *Removals) List(c catalog.Table, at int64) (list []Removal) {
	for _, r := range all.byService {
		if r.Time <= at && !c.HasInstance(r.Service, "") {
			list = append(list, r)
		}
	}
	slices.SortFunc(list, MostRelevantAt(at))
	return list
}

// MostRelevantAt returns the comparison function by which [Removals.List] sorts at the given time.
func MostRelevantAt(at int64) func(a, b Removal) int {
	return func(a, b Removal) int {
		return cmp.Or(trueFirst(a.Lost && a.Listed(at), b.Lost && b.Listed(at)), newestFirst(a, b))
	}
}

// IsIntended reports whether a traffic rule gives weight 0 to a tag of a service, or to the whole service if the tag is
// empty. Such a rule is how an operator states that no instance is expected.
func IsIntended(t health.Table, service, tag string) bool {
	policy, _ := t.TrafficPolicy(service, nil)
	return policy.Drains(&catalog.Service{Name: service, Tags: []string{tag}})
}

// Unintended returns the removals that the operator has not declared as intended with a traffic
// rule; see [IsIntended]. It filters the slice in place.
func Unintended(all []Removal, t health.Table) []Removal {
	return slices.DeleteFunc(all, func(r Removal) bool {
		if !IsIntended(t, r.Service, r.Tag) {
			return false
		}
		// Still report the removal of a failed instance if the policy also has a rule that assigns
		// traffic. In such a policy, weight 0 for the whole service may be meant to exclude only
		// the instances that the other rule does not match.
		policy, _ := t.TrafficPolicy(r.Service, nil)
		return !r.Failed || r.Tag != "" || !slices.ContainsFunc(policy.Weights, func(w health.WeightRule) bool { return !w.Drains() })
	})
}

// AbsentDrain is a drain whose node or instance is not in the catalog.
type AbsentDrain struct {
	Node string `codec:"Node"`
	// ServiceID is empty for the drain of a node.
	ServiceID string `codec:"ServiceID" json:",omitempty"`
	Reason    string `codec:"Reason"`
}

func (r *Report) listAbsent(src Source, limit int) {
	for _, gone := range src.Removals {
		if len(r.Removed) < limit && gone.Listed(src.At) && src.SeesService(gone.Service) && src.SeesNode(gone.Node) {
			gone.Service, gone.Node = truncate(gone.Service), truncate(gone.Node)
			r.Removed = append(r.Removed, gone)
		}
	}
	drains, _ := src.Health.Drains(src.Catalog, nil)
	for _, d := range drains {
		t := d.Drain.Target
		if len(r.AbsentDrains) < limit && !d.Registered && src.SeesNode(t.Node) && (t.Service == "" || src.SeesService(t.Service)) {
			r.AbsentDrains = append(r.AbsentDrains, AbsentDrain{truncate(t.Node), truncate(t.ServiceID), truncate(d.Drain.Reason)})
		}
	}
}
