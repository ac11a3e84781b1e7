package state

import (
	"sync/atomic"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// derived caches per-service results from the last reads of lists that cover the whole catalog. The
// next read then recomputes only the services that have changed. All views of an epoch share one
// cache, which never affects a result. The cache keeps the instances of one view in memory.
type derived struct {
	tally atomic.Pointer[health.Tally]
	tags  atomic.Pointer[[]catalog.Derived[catalog.ServiceTags]]
}

// lastDerived returns the cache of per-service results that a read of v should use and update. A
// point-in-time read gets an empty cache, so that it does not replace the results that were cached
// for the current state.
func (v *View) lastDerived() *derived {
	if v.present != nil || v.derived == nil {
		return new(derived)
	}
	return v.derived
}

// Summary returns the result of a [health.SummaryQuery]. It reuses the per-service results of earlier
// calls.
// seesNode and seesService select the names that the caller may read. Pass nil to select all names,
// which is faster than passing a function that always returns true.
func (v *View) Summary(seesNode, seesService func(name string) bool, w *mvcc.Watch) (*health.Summary, uint64) {
	return v.Health.Summarize(v.Catalog, v.Tally(), seesNode, seesService), v.Health.SummaryIndex(v.Catalog, w)
}

// Tally counts the instances of all services. It reads only the services that have changed since
// the last call.
func (v *View) Tally() *health.Tally {
	last := &v.lastDerived().tally
	tally := v.Health.Tally(v.Catalog, last.Load())
	last.Store(tally)
	return tally
}

// services is like [catalog.Table.Services], but reuses the work of earlier calls.
func (v *View) services(q *catalog.Services, w *mvcc.Watch) (catalog.ServiceTags, uint64) {
	if len(q.NodeMeta) > 0 {
		return v.Catalog.Services(q, w)
	}
	last := &v.lastDerived().tags
	var each []catalog.Derived[catalog.ServiceTags]
	if old := last.Load(); old != nil {
		each = *old
	}
	each, _ = catalog.Derive(v.Catalog, each, v.Catalog.ServiceTags)
	last.Store(&each)
	all := make(catalog.ServiceTags, 0, len(each))
	for _, service := range each {
		all = append(all, service.Value...)
	}
	return all, v.Catalog.ServicesIndex(w)
}
