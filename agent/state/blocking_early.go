package state

import (
	"strings"
	"time"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

const (
	// siblingPause is the minimum time between two early returns of a blocking query (see
	// [View.EndsEarly]) for a client that passes the returned index in its next query.
	siblingPause = time.Second
	// minPause is the minimum wait before an early return. It prevents a busy loop in a client that
	// keeps sending an old index. Spring Cloud waits this long for each empty prefix that it
	// watches.
	minPause = 25 * time.Millisecond
	// abandonedIndexAge is the age at which the index in a blocking query suggests that the client
	// never updates it.
	abandonedIndexAge = time.Minute
)

// EndsEarly reports whether a blocking query whose result is still empty should return before its
// timeout, and after what pause. If not, it makes w fire when that decision could change. arriving
// is true if the query has not waited yet.
//
// Only [kv.List] queries end early. Spring Cloud watches several prefixes one after another in a
// single thread, and never updates the index of an empty prefix. Waiting on an empty prefix would
// therefore delay the changes of all its other prefixes.
//
// Such a query ends after any change in the prefix's parent directory. A query that arrives with an
// index older than abandonedIndexAge ends after a change to any key, because the client's prefixes
// need not have the same parent. If the parent directory has too many keys to scan, a change to any
// key ends the query too.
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

// ageOf returns how much older the state at index is than v, by the leader's clock. It returns
// abandonedIndexAge if the history does not include the index.
func (v *View) ageOf(index uint64) time.Duration {
	if v.history != nil {
		if then, err := v.history.At(index); err == nil {
			return max(0, time.Duration(v.At-then.At)*time.Millisecond)
		}
	}
	return abandonedIndexAge
}
