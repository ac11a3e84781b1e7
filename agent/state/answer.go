package state

import (
	"fmt"

	"github.com/muster-sd/muster/kv/mvcc"
)

// Answer is what a view says to a query.
type Answer struct {
	// Value has the type that the query's documentation names. It is shared:
	// nobody may write to it.
	Value any
	// Index is what a reader is told, who waits with it for the next change: that
	// of the last change or, if there is nothing, the view's own. It never falls,
	// and is never zero.
	Index uint64
	// Changed is the Raft index of the last change of what was read. Where nothing
	// is, it may be that of something that went elsewhere.
	Changed uint64
	// Missing is whether there is nothing: the one thing asked for does not exist,
	// or the list is empty.
	Missing bool
}

// Answer reads q, and puts what it read under watch. A query of an unknown type is
// a fault of the program and gets an error of code [mvcc.Internal].
func (v *View) Answer(q any, w *mvcc.Watch) (Answer, error) {
	a, err := v.read(q, w)
	if v.past && containsPurged(a.Value) {
		return Answer{}, purgedError(v.Index)
	}
	return v.Tell(a), err
}

// Tell returns an answer with the index that v tells a reader. An answer that was
// kept from an earlier view is v's own as soon as it went through here, if
// [View.IndexOf] and [View.Line] are still the same.
func (v *View) Tell(a Answer) Answer {
	a.Changed = max(a.Changed, v.restored, 1)
	a.Index = a.Changed
	if a.Missing {
		a.Index = max(a.Index, v.Index)
	}
	return a
}

// News reports whether a, which is v's answer to q, tells a reader anything new who
// was told an index before. That there is still nothing is no news, whatever has
// changed elsewhere; nothing says that there was none when he last looked. For a
// reader who comes with an index that is known from the history, and where that does
// not reach back far enough, he is answered.
func (v *View) News(q any, a Answer, index uint64, nothing bool) bool {
	switch {
	case a.Changed <= index:
		return false
	case !a.Missing:
		return true
	case v.knew(q, a.Changed-1, false):
		return true // it came, and has gone again
	}
	return !nothing && !v.knew(q, index, true)
}

// knew reports whether the history knows that, as of an index of this line of views,
// the answer to q was missing, or that it was not.
func (v *View) knew(q any, index uint64, missing bool) bool {
	if v.history == nil || index < v.restored {
		return false // the index is one of a state that was replaced
	}
	then, err := v.history.At(index)
	if err != nil || then.line != v.line {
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
