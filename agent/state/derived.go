package state

import (
	"sync/atomic"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// derived holds what the last reads of catalog-wide lists have computed for each service, so that the next ones read
// only the services that have changed. The views of an epoch share it, and it never affects a result. It keeps the
// instances of one view alive.
type derived struct {
	tally atomic.Pointer[health.Tally]
	tags  atomic.Pointer[[]catalog.Derived[catalog.ServiceTags]]
}

// lastDerived returns where a read of v finds and leaves its work. A point-in-time read must not replace that of
// the current views.
func (v *View) lastDerived() *derived {
	if v.past || v.derived == nil {
		return new(derived)
	}
	return v.derived
}

// Summary is like [health.Table.Summary], but reuses the work of earlier calls. Both functions may be nil, which
// is faster than one that accepts every name.
func (v *View) Summary(seesNode, seesService func(name string) bool, w *mvcc.Watch) (*health.Summary, uint64) {
	last := &v.lastDerived().tally
	tally := v.Health.Tally(v.Catalog, last.Load())
	last.Store(tally)
	return v.Health.Summarize(v.Catalog, tally, seesNode, seesService), v.Health.SummaryIndex(v.Catalog, w)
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
