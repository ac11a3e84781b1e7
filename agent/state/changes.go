package state

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"reflect"
	"slices"
	"sort"
	"strings"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// changes executes a [health.Changes] query, which feeds a change stream. For each target, it jumps
// backwards through the history from one last-modified index of that target to the previous one.
// Unrelated writes therefore cost nothing, and the history only has to reach back to the first
// change that is returned.
func (v *View) changes(q *health.Changes, w *mvcc.Watch) reply[*health.Changed] {
	cluster := v.Cluster()
	out := &health.Changed{Index: max(v.Index, 1), Sight: hex.EncodeToString(cluster[:4]), Steps: []health.Step{}}
	fail := func(err error) reply[*health.Changed] { return singleOrError(out, 0, err) }
	if !strings.HasPrefix(q.Sight, out.Sight) && q.Sight != "" {
		return fail(&mvcc.Error{Code: mvcc.Compacted, Text: "the servers belong to another cluster"})
	}
	if q.Since != 0 && q.Since < v.restored {
		return fail(&mvcc.Error{Code: mvcc.Compacted, Text: fmt.Sprintf(
			"the state was restored from a snapshot at index %d, after index %d", v.restored, q.Since)})
	}
	budget := newRepeatBudget(len(q.Of))
	for i, f := range q.Of {
		if f.Query() == nil {
			return fail(&mvcc.Error{Code: mvcc.Internal, Text: fmt.Sprintf("unknown watch target kind %d", f.Kind)})
		}
		if q.Since == 0 {
			out.Steps = append(out.Steps, health.Step{Index: out.Index, Of: i, After: v.currentRows(f, w)})
			if !budget.addSteps(out.Steps[i:]) {
				return fail(repeatError(mvcc.TooLarge, "watches", i+1))
			}
			continue
		}
		steps, err := v.stepsOf(f, i, q.Since, w)
		if err != nil {
			return fail(err)
		}
		if !budget.addSteps(steps) {
			// Return the code Compacted, which makes the change stream start again from the current
			// state. That state may be small enough to fit the size limit of a response.
			return fail(repeatError(mvcc.Compacted, "watches", i+1))
		}
		out.Steps = append(out.Steps, steps...)
	}
	slices.SortFunc(out.Steps, func(a, b health.Step) int { return cmp.Or(cmp.Compare(a.Index, b.Index), cmp.Compare(a.Of, b.Of)) })
	if n := len(out.Steps); n > 0 {
		return single(out, out.Steps[n-1].Index)
	}
	return single(out, 0)
}

// currentRows returns all rows of a watch target.
func (v *View) currentRows(f health.Watched, w *mvcc.Watch) (r health.Rows) {
	switch f.Kind {
	case health.WatchService:
		r.Entries, _ = v.Health.Service(v.Catalog, &health.ServiceQuery{Service: f.Name}, w)
		// Compute the instances' published weights here on the server, as for the later events of
		// the change stream. Such an event has only some of the service's instances, from which the
		// receiver could not compute the weights.
		r.Entries = health.Publish(r.Entries, health.Caller{})
	case health.WatchKey:
		e, _ := v.KV.Get(&kv.Get{Key: f.Name}, w)
		r.Keys = appendRow(nil, e)
	case health.WatchPrefix:
		r.Keys, _ = v.KV.List(&kv.List{Prefix: f.Name}, w)
	case health.WatchServices:
		r.Services, _ = v.Catalog.Services(&catalog.Services{}, w)
	case health.WatchNodes:
		r.Nodes, _ = v.Catalog.Nodes(&catalog.Nodes{}, w)
	case health.WatchInstances:
		r.Instances, _ = v.Catalog.Instances(&catalog.Instances{}, w)
	}
	return r
}

// stepsOf returns the changes to the watch target f after the index since, newest first. The
// parameter "of" is the position of f in the query.
func (v *View) stepsOf(f health.Watched, of int, since uint64, w *mvcc.Watch) ([]health.Step, error) {
	if since >= max(v.Index, 1) && w == nil {
		return nil, nil
	}
	var steps []health.Step
	last := v.lastChange(f, w)
	for now := v; last > since; {
		before, rec, err := v.history.step(now, last)
		if err != nil {
			return nil, err
		}
		if rec.View.Index <= since {
			break
		}
		s := health.Step{Index: rec.View.Index, Of: of}
		s.Before, s.After = changedRows(f, before, &rec)
		if s.Before.Len()+s.After.Len() > 0 {
			steps = append(steps, s)
		}
		if slices.ContainsFunc(s.After.Keys, (*kv.Entry).Purged) {
			return nil, purgedError(s.Index)
		}
		now, last = before, before.lastChange(f, nil)
	}
	return steps, nil
}

// lastChange returns an upper bound on the index of the last change to the watch target f.
func (v *View) lastChange(f health.Watched, w *mvcc.Watch) uint64 {
	switch f.Kind {
	case health.WatchService:
		return v.Catalog.ServiceIndex(f.Name, w)
	case health.WatchKey:
		_, index := v.KV.Get(&kv.Get{Key: f.Name}, w)
		return index
	case health.WatchPrefix:
		return v.KV.Index(f.Name, w)
	case health.WatchServices:
		return v.Catalog.ServicesIndex(w)
	case health.WatchInstances:
		return max(v.Catalog.ServicesIndex(w), v.Catalog.NodesIndex(w))
	}
	return v.Catalog.NodesIndex(w)
}

// changedRows returns the old and new versions of the rows of the watch target f that one history
// record changed. before is the view that precedes the record.
func changedRows(f health.Watched, before *View, rec *Record) (old, now health.Rows) {
	switch f.Kind {
	case health.WatchService:
		return compareService(f.Name, before, rec)
	case health.WatchKey, health.WatchPrefix:
		for _, c := range rec.Changes {
			b, a, ok := rows[*kv.Entry](c)
			if !ok || (c.Key != f.Name && (f.Kind == health.WatchKey || !strings.HasPrefix(c.Key, f.Name))) ||
				(a != nil && b != nil && a.ModifyIndex == b.ModifyIndex) { // ModifyIndex is unchanged, as when a TTL restarts
				continue
			}
			old.Keys, now.Keys = appendRow(old.Keys, b), appendRow(now.Keys, a)
		}
	case health.WatchNodes:
		for _, c := range rec.Changes {
			if b, a, ok := rows[*catalog.Node](c); ok {
				old.Nodes, now.Nodes = appendRow(old.Nodes, b), appendRow(now.Nodes, a)
			}
		}
	case health.WatchServices:
		for _, name := range changedServices(before, rec, false) {
			b, a := before.Catalog.ServiceTags(name), rec.View.Catalog.ServiceTags(name)
			if !reflect.DeepEqual(b, a) {
				old.Services, now.Services = append(old.Services, b...), append(now.Services, a...)
			}
		}
	case health.WatchInstances:
		for _, name := range changedServices(before, rec, true) {
			q := &catalog.Instances{Service: name}
			b, _ := before.Catalog.Instances(q, nil)
			a, _ := rec.View.Catalog.Instances(q, nil)
			old.Instances, now.Instances = append(old.Instances, b...), append(now.Instances, a...)
		}
	}
	return old, now
}

func appendRow[T any](list []*T, row *T) []*T {
	if row == nil {
		return list
	}
	return append(list, row)
}

// changedServices returns the sorted, lower-case names of the services whose instances a history
// record changed. If nodes is true, it includes the services on nodes that the record modified.
func changedServices(before *View, rec *Record, nodes bool) []string {
	names := map[string]bool{}
	for _, c := range rec.Changes {
		if b, a, ok := rows[*catalog.Service](c); ok {
			for _, s := range []*catalog.Service{b, a} {
				if s != nil {
					names[fold(s.Name)] = true
				}
			}
		} else if b, a, ok := rows[*catalog.Node](c); ok && nodes && a != nil && b != nil {
			on, _ := before.Catalog.NodeServices(&catalog.NodeServices{Node: a.Name}, nil)
			for _, s := range on.Services {
				names[fold(s.Name)] = true
			}
		}
	}
	out := make([]string, 0, len(names))
	for name := range names {
		out = append(out, name)
	}
	slices.Sort(out)
	return out
}

// compareService returns the old and new versions of the health entries of a service that one
// history record changed.
func compareService(name string, before *View, rec *Record) (old, now health.Rows) {
	service, after := fold(name), rec.View
	oldTraffic, traffic := before.Health.Traffic(before.Catalog, service), after.Health.Traffic(after.Catalog, service)
	for _, p := range affectedInstances(service, before, rec, oldTraffic != traffic) {
		b, was := before.entry(service, p, oldTraffic)
		a, is := after.entry(service, p, traffic)
		if was && is && b.Equal(&a) {
			continue
		}
		if was {
			old.Entries = append(old.Entries, b)
		}
		if is {
			now.Entries = append(now.Entries, a)
		}
	}
	return old, now
}

// affectedInstances returns the instances whose health entries may include a row that rec changed,
// sorted by node and ID. If all is true, it also returns every other instance of the service.
func affectedInstances(service string, before *View, rec *Record, all bool) []rowKey {
	instances := map[rowKey]bool{}
	add := func(node, id string) {
		if id != "" {
			instances[rowKey{fold(node), id}] = true
			return
		}
		for _, v := range []*View{before, rec.View} {
			for _, s := range v.Catalog.ServicesOn(service, node) {
				instances[rowKey{fold(node), s.ID}] = true
			}
		}
	}
	for _, c := range rec.Changes {
		for _, row := range []any{c.Before, c.After} {
			switch r := row.(type) {
			case *catalog.Service:
				add(r.Node, r.ID)
			case *health.Check:
				add(r.Node, r.ServiceID)
			case *catalog.Node:
				add(r.Name, "")
			}
		}
	}
	if all {
		current, _ := rec.View.Catalog.Instances(&catalog.Instances{Service: service}, nil)
		for _, in := range current {
			add(in.Service.Node, in.Service.ID)
		}
	}
	places := make([]rowKey, 0, len(instances))
	for p := range instances {
		places = append(places, p)
	}
	slices.SortFunc(places, func(a, b rowKey) int { return cmp.Or(cmp.Compare(a.node, b.node), cmp.Compare(a.id, b.id)) })
	return places
}

// entry returns the health entry of the instance p, with the traffic policy applied. It returns
// false if the instance does not exist or belongs to another service.
func (v *View) entry(service string, p rowKey, traffic health.Traffic) (health.Entry, bool) {
	s := v.Catalog.Instance(p.node, p.id)
	if s == nil || fold(s.Name) != service {
		return health.Entry{}, false
	}
	e := v.Health.Entry(v.Catalog, s)
	traffic.Apply(&e)
	return e, true
}

// step returns the newest record whose index exceeds neither index nor v.Index, together with the
// view that precedes that record. If the history does not reach back that far, the error has code
// [mvcc.Compacted].
func (h *History) step(v *View, index uint64) (before *View, rec Record, err error) {
	if h == nil {
		return nil, rec, &mvcc.Error{Code: mvcc.Compacted, Text: "this state has no history"}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	index = min(index, v.Index)
	i := sort.Search(len(h.records), func(i int) bool { return h.records[i].View.Index > index }) - 1
	oldest := h.records[0].View
	if i < 1 || oldest.epoch != v.epoch {
		return nil, rec, &mvcc.Error{Code: mvcc.Compacted, Text: fmt.Sprintf(
			"index %d is older than the retained history, which starts at index %d", index, oldest.Index)}
	}
	return h.records[i-1].View, h.records[i], nil
}
