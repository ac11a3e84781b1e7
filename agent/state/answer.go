package state

import (
	"fmt"

	"github.com/muster-sd/muster/internal/mvcc"
)

// QueryResult is the response to a query.
type QueryResult struct {
	// Value has the query's response type. It is shared and must not be modified.
	Value any
	// Index is the index that the client passes in its next blocking query. It is the index of the
	// last change to the result or, if the result is empty, the index of the view. It never
	// decreases and is never zero.
	Index uint64
	// Changed is the Raft index of the last change to the result. For an empty result it may
	// be the index of an unrelated deletion.
	Changed uint64
	// Missing reports that the row does not exist or the list is empty.
	Missing bool
}

// Query executes q and adds the rows that it depends on to w. An undeclared query type returns an
// error with code [mvcc.Internal]. The handler of a command or query cannot call it, because Query
// looks q up in the variable schema, which refers to every handler, and Go would report an
// initialization cycle.
func (v *View) Query(q any, w *mvcc.Watch) (QueryResult, error) {
	if v.present != nil {
		if spec := schema.queries.of(q); spec != nil && spec.noHistory {
			return QueryResult{}, &mvcc.Error{Code: mvcc.Invalid, Text: "the etcd and ZooKeeper stores do not support point-in-time reads"}
		}
	}
	a, err := v.read(q, w)
	if v.present != nil && containsPurged(a.Value) {
		return QueryResult{}, purgedError(v.Index)
	}
	return v.WithIndex(a), err
}

// WithIndex returns the response a with its Index set to the value that a client should receive from
// this view. It can also be used to bring a cached response up to date, provided that
// [View.IndexOf] and [View.Epoch] have not changed since it was cached.
func (v *View) WithIndex(a QueryResult) QueryResult {
	a.Changed = max(a.Changed, v.restored, 1)
	a.Index = a.Changed
	if a.Missing {
		a.Index = max(a.Index, v.Index)
	}
	return a
}

// Changed reports whether a blocking query that waits for a change after index should return the
// response a.
//
// A result that has stayed empty does not count as a change. wasEmpty tells whether the result was
// empty when this query last checked. If wasEmpty is false, the history decides whether the result
// was empty at index. If the history is too short to tell, Changed returns true. A result that
// appeared and then disappeared again counts as a change. A needless response is harmless, and a
// missed change is not.
func (v *View) Changed(q any, a QueryResult, index uint64, wasEmpty bool) bool {
	switch {
	case a.Changed <= index:
		return false
	case !a.Missing:
		spec := schema.queries.of(q)
		return spec == nil || spec.lastChange == nil || max(spec.lastChange(v), v.restored) > index
	case v.historyShows(q, a.Changed-1, false):
		return true // the result existed, and has been deleted again
	}
	return !wasEmpty && !v.historyShows(q, index, true)
}

// Unchanged reports whether two results of the query q are equal, so that a blocking query should
// keep waiting although the index has risen. It returns false if before is nil, or if the query's
// declaration has no function to compare results.
func Unchanged(q, before, after any) bool {
	spec := schema.queries.of(q)
	return before != nil && spec != nil && spec.same(before, after)
}

// historyShows reports whether the history proves that, at the given index, the result of q was
// empty (if missing is true) or not empty (if missing is false). It returns false if the history
// does not include that index.
func (v *View) historyShows(q any, index uint64, missing bool) bool {
	if v.history == nil || index < v.restored {
		return false // the index belongs to a state that a restore replaced
	}
	then, err := v.history.At(index)
	if err != nil || then.epoch != v.epoch {
		return false
	}
	a, err := then.read(q, nil)
	return err == nil && a.Missing == missing
}

// read executes q. [View.WithIndex] computes the index that is returned to the client.
func (v *View) read(q any, w *mvcc.Watch) (QueryResult, error) {
	spec := schema.queries.of(q)
	if spec == nil {
		return QueryResult{}, &mvcc.Error{Code: mvcc.Internal, Text: fmt.Sprintf("unknown query type %T", q)}
	}
	return spec.read(v, q, w)
}
