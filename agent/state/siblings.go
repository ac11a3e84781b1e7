package state

import (
	"strings"
	"time"

	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/mvcc"
)

const (
	// siblingPause is the shortest time between two early returns to a client that uses the returned index.
	siblingPause = time.Second
	// minPause keeps a client with an old index from spinning. Spring Cloud pays it for each empty prefix.
	minPause = 25 * time.Millisecond
	// abandonedIndexAge is the age of an index that its client evidently does not update.
	abandonedIndexAge = time.Minute
)

// EndsEarly reports whether a blocking query whose result is still empty should return before its time is over, and after
// what pause. Otherwise it adds the rows that could change that to w. arriving is set if the query has not waited yet.
//
// It applies to lists of keys. Spring Cloud watches several prefixes in turn, in one thread, and never updates the index of an
// empty one, so waiting there delays the changes of all others. Such a query therefore ends after a change in the parent
// directory. One that arrives with an old index ends after a change of any key, because the prefixes need not be siblings.
func (v *View) EndsEarly(q any, index uint64, arriving bool, w *mvcc.Watch) (pause time.Duration, ends bool) {
	list, ok := q.(*kv.List)
	if !ok {
		return 0, false
	}
	changed := v.KV.Index("", nil) > index
	if changed && arriving && v.ageOf(index) >= abandonedIndexAge {
		return minPause, true
	}
	parent := list.Prefix[:strings.LastIndexByte(strings.TrimSuffix(list.Prefix, "/"), '/')+1]
	if parent == "" {
		return 0, false
	}
	if v.KV.WatchPrefix(parent, w); !changed || !v.KV.MayHaveChanged(parent, index) {
		return 0, false
	}
	return max(minPause, siblingPause-v.ageOf(index)), true
}

// ageOf returns the time between an index and this view, by the leader's clock. One that the history lacks counts as abandoned.
func (v *View) ageOf(index uint64) time.Duration {
	if v.history != nil {
		if then, err := v.history.At(index); err == nil {
			return max(0, time.Duration(v.At-then.At)*time.Millisecond)
		}
	}
	return abandonedIndexAge
}
