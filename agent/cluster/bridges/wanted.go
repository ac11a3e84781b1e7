package bridges

import (
	"slices"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/health"
)

// wanted holds the instances that a bridge should have in the catalog. A full scan creates it, and
// later changes update it incrementally so that they need no further scan.
type wanted struct {
	byEntry, byID map[string][]*instance
	// sources maps each catalog name to the source that publishes it (see sourceMeta), or to "" if
	// several sources want the name.
	sources map[string]string
	// skipped holds the entries that are not published, and that the bridge's status counts as
	// skipped.
	skipped map[string]bool
	status  bridge.Status
	// dirty holds the IDs of the instances that must be compared with the catalog.
	dirty map[string]bool
	// claims holds the name and settings that must be stored for each Kubernetes Service. It is nil
	// once they are stored.
	claims map[string]*bridge.Claim
}

func (s *scan) wanted() *wanted {
	w := &wanted{
		byEntry: map[string][]*instance{}, byID: map[string][]*instance{}, dirty: map[string]bool{},
		sources: s.sources, skipped: s.skipped, status: s.status, claims: s.claims,
	}
	w.add(s.instances)
	return w
}

func (w *wanted) add(instances []*instance) {
	for _, in := range instances {
		id := in.service.ID
		w.byEntry[in.entry], w.byID[id], w.dirty[id] = append(w.byEntry[in.entry], in), append(w.byID[id], in), true
	}
}

// replace replaces the instances of one entry with those in s. It returns false if the change may
// affect other entries or the bridge's status. The caller must then run a full scan.
func (w *wanted) replace(entry string, s *scan) bool {
	if w.skipped[entry] || len(s.skipped) > 0 {
		return false
	}
	for _, in := range s.instances {
		if source, ok := w.sources[in.service.Name]; ok && source != in.source {
			return false
		}
		w.sources[in.service.Name] = in.source
	}
	for _, in := range w.byEntry[entry] {
		id := in.service.ID
		if w.sources[in.service.Name] == "" {
			return false
		}
		w.byID[id] = slices.DeleteFunc(w.byID[id], func(other *instance) bool { return other == in })
		if len(w.byID[id]) == 0 {
			delete(w.byID, id)
		}
		w.dirty[id] = true
	}
	delete(w.byEntry, entry)
	w.add(s.instances)
	return true
}

// instance returns the newest instance with an ID, or nil. An application that restarts after a
// crash has two entries until its old session or lease expires.
func (w *wanted) instance(id string) (newest *instance) {
	for _, in := range w.byID[id] {
		if newest == nil || in.created > newest.created || (in.created == newest.created && in.entry > newest.entry) {
			newest = in
		}
	}
	return newest
}

// changes holds the catalog operations for each instance that must change. Additions are applied
// first and removals last, so that a service whose instances are all replaced is never empty.
//
// A new instance that replaces another at the same address and port counts as updated, not added.
// Servers at their memory limit refuse additions, but still accept updates.
type changes struct{ added, updated, removed [][]health.TxnOp }

// differences compares the instances in w.dirty with the catalog, and returns the operations that
// bring the catalog up to date.
func (w *wanted) differences(view *state.View, node string) (c changes) {
	type endpoint struct {
		address string
		port    int
	}
	var missing []*instance
	vacated := map[endpoint]int{}
	for id := range w.dirty {
		in, service := w.instance(id), view.Catalog.Instance(node, id)
		if in == nil {
			if service != nil {
				gone := catalog.Service{Node: node, ID: id, Name: service.Name}
				c.removed = append(c.removed, []health.TxnOp{{Service: &catalog.ServiceOp{Verb: catalog.VerbDelete, Service: gone}}})
				vacated[endpoint{service.Address, service.Port}]++
			}
			continue
		}
		if check := view.Health.Check(node, in.check.ID); service != nil && check != nil && service.Equal(&in.service) && check.Equal(&in.check) {
			continue
		}
		if service == nil {
			missing = append(missing, in)
		} else {
			c.updated = append(c.updated, in.operations())
		}
	}
	for _, in := range missing {
		if at := (endpoint{in.service.Address, in.service.Port}); vacated[at] > 0 {
			vacated[at]--
			c.updated = append(c.updated, in.operations())
		} else {
			c.added = append(c.added, in.operations())
		}
	}
	w.dirty = map[string]bool{}
	return c
}

func (in *instance) operations() []health.TxnOp {
	return []health.TxnOp{
		{Service: &catalog.ServiceOp{Verb: catalog.VerbSet, Service: in.service}},
		{Check: &health.CheckOp{Verb: catalog.VerbSet, Check: in.check}},
	}
}
