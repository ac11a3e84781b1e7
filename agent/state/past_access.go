package state

import (
	"cmp"
	"iter"
	"sort"

	"github.com/muster-sd/muster/kv"
)

// retainedUpTo returns the records that led to v, oldest first. h.mu must be held.
func (h *History) retainedUpTo(v *View) []Record {
	if h.records[0].View.epoch != v.epoch {
		return nil
	}
	return h.records[:sort.Search(len(h.records), func(i int) bool { return h.records[i].View.Index > v.Index })]
}

// Earliest returns the oldest retained view that satisfies a condition, or the present view if none
// does. Once the condition holds for a view, it must hold for all later views up to the present.
func (v *View) Earliest(holds func(*View) bool) *View {
	v = cmp.Or(v.present, v)
	if v.history == nil {
		return v
	}
	v.history.mu.Lock()
	defer v.history.mu.Unlock()
	records := v.history.retainedUpTo(v)
	if i := sort.Search(len(records), func(i int) bool { return holds(records[i].View) }); i < len(records) {
		return records[i].View
	}
	return v
}

// KeyChange says that a key was created, changed or deleted by the command that produced View.
type KeyChange struct {
	Key  string
	View *View
}

// KeyChanges returns the retained changes of keys after the index since and up to v, oldest first.
func (v *View) KeyChanges(since uint64) (changes []KeyChange) {
	if v.history == nil {
		return nil
	}
	v.history.mu.Lock()
	defer v.history.mu.Unlock()
	records := v.history.retainedUpTo(v)
	for _, r := range records[sort.Search(len(records), func(i int) bool { return records[i].View.Index > since }):] {
		for _, c := range r.Changes {
			before, after, ok := rows[*kv.Entry](c)
			// ModifyIndex stays the same when a TTL restarts.
			if ok && (before == nil || after == nil || before.ModifyIndex != after.ModifyIndex) {
				changes = append(changes, KeyChange{c.Key, r.View})
			}
		}
	}
	return changes
}

// Conceal returns the view v, which [View.AsOf] has returned, without the values of the given keys.
// The caller selects those keys from the result of [View.KeyChanges]. Conceal returns an error with
// code [mvcc.Compacted] if v is no longer in the history, because that result may then be incomplete.
func (v *View) Conceal(keys iter.Seq[string]) (*View, error) {
	if v.present == nil {
		return v, nil
	}
	if _, err := v.history.At(v.Index); err != nil {
		return nil, err
	}
	concealed := *v
	concealed.KV = v.KV.Conceal(keys, v.present.KV)
	return &concealed, nil
}
