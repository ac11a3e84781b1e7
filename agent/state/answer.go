package state

import (
	"fmt"

	"github.com/muster-sd/muster/kv/mvcc"
)

// Answer is the response to a query.
type Answer struct {
	// Value has the query's response type. It is shared and must not be modified.
	Value any
	// Index is the index for the client's next blocking query: that of the last change or,
	// for an empty result, that of the view. It never decreases and is never zero.
	Index uint64
	// Changed is the Raft index of the last change to the result. For an empty result it may
	// be the index of an unrelated deletion.
	Changed uint64
	// Missing reports that the row does not exist or the list is empty.
	Missing bool
}

// Answer executes q and adds the rows that it depends on to w. An undeclared query type
// returns an error with code [mvcc.Internal].
func (v *View) Answer(q any, w *mvcc.Watch) (Answer, error) {
	if v.past {
		if spec := schema.queries.of(q); spec != nil && spec.noHistory {
			return Answer{}, &mvcc.Error{Code: mvcc.Invalid, Text: "the etcd and ZooKeeper stores do not support point-in-time reads"}
		}
	}
	a, err := v.read(q, w)
	if v.past && containsPurged(a.Value) {
		return Answer{}, purgedError(v.Index)
	}
	return v.Tell(a), err
}

// Tell sets the indexes of a for this view. It makes a cached response current, provided
// that [View.IndexOf] and [View.Line] are unchanged.
func (v *View) Tell(a Answer) Answer {
	a.Changed = max(a.Changed, v.restored, 1)
	a.Index = a.Changed
	if a.Missing {
		a.Index = max(a.Index, v.Index)
	}
	return a
}

// News reports whether a blocking query that waits at index should return a. A result
// that is still empty does not count as a change. The argument nothing means that the
// result was empty at the previous check; otherwise the history decides, and if it is
// too short, the query returns.
func (v *View) News(q any, a Answer, index uint64, wasEmpty bool) bool {
	switch {
	case a.Changed <= index:
		return false
	case !a.Missing:
		spec := schema.queries.of(q)
		return spec == nil || spec.lastChange == nil || max(spec.lastChange(v), v.restored) > index
	case v.historyShows(q, a.Changed-1, false):
		return true // it came, and has gone again
	}
	return !wasEmpty && !v.historyShows(q, index, true)
}

// Unchanged reports whether a blocking query should keep waiting, because two of its results are the same although
// the index has risen. before may be nil.
func Unchanged(q, before, after any) bool {
	spec := schema.queries.of(q)
	return before != nil && spec != nil && spec.same(before, after)
}

// historyShows reports whether the history shows that [Answer.Missing] for q had the given value
// at an index of this epoch.
func (v *View) historyShows(q any, index uint64, missing bool) bool {
	if v.history == nil || index < v.restored {
		return false // the index is one of a state that was replaced
	}
	then, err := v.history.At(index)
	if err != nil || then.epoch != v.epoch {
		return false
	}
	a, err := then.read(q, nil)
	return err == nil && a.Missing == missing
}

// read executes q. [View.Tell] computes the index that is returned to the client.
func (v *View) read(q any, w *mvcc.Watch) (Answer, error) {
	spec := schema.queries.of(q)
	if spec == nil {
		return Answer{}, &mvcc.Error{Code: mvcc.Internal, Text: fmt.Sprintf("unknown query type %T", q)}
	}
	return spec.read(v, q, w)
}
