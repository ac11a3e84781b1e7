package state

import (
	"slices"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Overview executes an [overview.Query] over the nodes and services that seesNode and seesService
// accept. A nil function accepts every name. The result depends on the history, so it can differ
// between servers whose histories have different lengths.
func (v *View) Overview(q *overview.Query, seesNode, seesService func(name string) bool, w *mvcc.Watch) (*overview.Report, uint64) {
	summary, index := v.Summary(seesNode, seesService, w)
	if seesNode == nil {
		seesNode = unfiltered
	}
	if seesService == nil {
		seesService = unfiltered
	}
	return overview.Build(q, overview.Source{
		Catalog: v.Catalog, Health: v.Health, SeesNode: seesNode, SeesService: seesService, Summary: summary, History: v,
		At: v.At, Removals: overview.Unintended(v.Removals(), v.Health),
	}), index
}

// Steps passes the changes in the history to visit, for the overview of the cluster. It implements
// [overview.History].
func (v *View) Steps(visit func(overview.Step)) int64 {
	if v.history == nil {
		return v.At
	}
	_, begins := v.history.walkBack(v, func(r *Record) {
		visit(r.step())
	})
	return begins
}

func (r *Record) step() overview.Step {
	return overview.Step{At: r.View.At, Changes: r.Changes, Catalog: r.View.Catalog, Health: r.View.Health}
}

// Removals returns the services that have lost their last instance, as far as this server remembers.
func (v *View) Removals() []overview.Removal {
	if v.history == nil {
		return nil
	}
	v.history.mu.Lock()
	defer v.history.mu.Unlock()
	return v.history.removals.List(v.Catalog, v.At)
}

// TagRemovals is like [View.Removals], but returns the tags that have lost their last instance
// while their service still has instances. It omits removals before the time since, in Unix
// milliseconds.
func (v *View) TagRemovals(since int64) []overview.Removal {
	if v.history == nil {
		return nil
	}
	v.history.mu.Lock()
	tags := v.history.removals.Tags()
	v.history.mu.Unlock()
	tags = slices.DeleteFunc(tags, func(r overview.Removal) bool { return r.Time < since })
	return overview.WithoutInstance(tags, v.Catalog, v.At)
}

// Remember adds service removals to those that this server has seen itself. They come from another
// server, or were saved before this server restarted.
func (h *History) Remember(removals []overview.Removal) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.removals.Remember(removals)
}

// Restarts reports whether the instances of a service are in a crash loop. It implements
// [overview.History].
func (v *View) Restarts(service string) bool {
	if v.history == nil {
		return false
	}
	v.history.mu.Lock()
	defer v.history.mu.Unlock()
	return v.history.loops.Continues(service, v.At)
}

// StartOf returns the time at which the check c was registered, in Unix milliseconds. It returns
// zero if the history does not include the registration, or if the check's instance only replaced
// another that had crashed, as part of a crash loop. It implements [overview.History].
func (v *View) StartOf(c *health.Check) int64 {
	if v.history == nil {
		return 0
	}
	then, err := v.history.At(c.CreateIndex)
	v.history.mu.Lock()
	defer v.history.mu.Unlock()
	if err != nil || v.history.loops.Continues(c.ServiceName, then.At) {
		return 0
	}
	return then.At
}
