package replica

import (
	"hash/maphash"
	"math/rand/v2"
	"reflect"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/limit/cache"
)

// aclFilter removes the rows that one caller may not read from the result of a query.
type aclFilter struct {
	apply filter
	query any
	// visibility identifies the caller's permissions, so that callers with the same value can share
	// a filtered result. If it is empty, the result must not be shared.
	visibility string
}

// function returns the filter as a function. If f is nil, the caller may read the whole result, and
// the function removes nothing.
func (f *aclFilter) function() filter {
	if f == nil {
		return func(whole any) (any, bool) { return whole, false }
	}
	return f.apply
}

var epochSeed = maphash.MakeSeed()

// epoch returns the epoch for a filtered result, given the epoch of the unfiltered one. Caches
// treat results with the same index and epoch as equal. Two results therefore get the same epoch
// only if their callers have the same permissions, or if the filter has removed nothing from
// either.
//
// The epoch differs from the unfiltered one even if the filter has removed nothing. Otherwise the
// caller could receive the differences between unfiltered results, which may contain rows that it
// may not read.
func (f *aclFilter) epoch(whole uint64, untouched bool) uint64 {
	if f.visibility == "" {
		return rand.Uint64()
	}
	source := struct {
		epoch      uint64
		visibility string
	}{whole, f.visibility}
	if untouched {
		source.visibility = ""
	}
	return maphash.Comparable(epochSeed, source)
}

// filtered is the result of applying an ACL filter.
type filtered struct {
	// value is the filtered result. It is not set if untouched is true, which means that the filter
	// has returned its argument unchanged.
	value              any
	removed, untouched bool
}

func (f *aclFilter) run(whole any) filtered {
	shown, removed := f.apply(whole)
	if f.visibility != "" && identical(shown, whole) {
		return filtered{removed: removed, untouched: true}
	}
	return filtered{value: shown, removed: removed}
}

// identical reports whether two slices or pointers of one type refer to the same memory.
func identical(a, b any) bool {
	x, y := reflect.ValueOf(a), reflect.ValueOf(b)
	return x.UnsafePointer() == y.UnsafePointer() && (x.Kind() != reflect.Slice || x.Len() == y.Len())
}

// filterAnswer applies f to a, which is a result from the view v. It caches the outcome, so that
// the filter runs only once for all callers with the same permissions.
func (s *Store) filterAnswer(v *state.View, a state.QueryResult, f *aclFilter) filtered {
	key, ok := f.cacheKey()
	if !ok {
		return f.run(a.Value)
	}
	current := func(c cachedAnswer) bool { return c.isCurrent(v, a.Changed) }
	c, _ := cache.Build(s.answers, key, current, func() (cachedAnswer, int, error) {
		result := f.run(a.Value)
		return cachedAnswer{state.QueryResult{Value: result, Changed: a.Changed}, v.Epoch()}, len(key) + state.QueryResultSize(result.value), nil
	})
	return c.Value.(filtered)
}

// cacheKey returns the key of the filtered result in the cache, and whether that result is cached.
func (f *aclFilter) cacheKey() (string, bool) {
	key, ok := state.CacheKey(f.query)
	if !ok || len(key) > maxAnswerKey || f.visibility == "" {
		return "", false
	}
	return filteredPrefix + f.visibility + key, true
}

// filteredPrefix begins the cache keys of filtered results. It cannot collide with other keys,
// because they begin with valid UTF-8, which never contains this byte.
const filteredPrefix = "\xff"
