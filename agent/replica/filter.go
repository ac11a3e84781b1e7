package replica

import (
	"hash/maphash"
	"math/rand/v2"
	"reflect"

	"github.com/muster-sd/muster/agent/state"
)

// aclFilter is the filter for one caller's result of a query.
type aclFilter struct {
	apply filter
	query any
	// visibility identifies the permissions. If it is empty, the result must not be shared.
	visibility string
}

// function returns the filter of f, which may be nil.
func (f *aclFilter) function() filter {
	if f == nil {
		return nil
	}
	return f.apply
}

var epochSeed = maphash.MakeSeed()

// epoch returns the epoch of a filtered result, given that of the whole one. Two results get the same only if their
// callers have the same permissions, or if the filter has left both untouched. It differs from the original even
// then, because the differences between whole results could have rows that the caller may not read.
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

// filtered is the outcome of a filter.
type filtered struct {
	// value is set unless untouched is, which means that the filter has returned its argument.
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

// filterAnswer applies a filter to the result from a view, once for all callers with the same permissions.
func (s *Store) filterAnswer(v *state.View, a state.Answer, f *aclFilter) filtered {
	key, ok := state.CacheKey(f.query)
	if !ok || len(key) > maxAnswerKey || f.visibility == "" {
		return f.run(a.Value)
	}
	key = filteredPrefix + f.visibility + key
	current := func(c cachedAnswer) bool { return c.isCurrent(v, a.Changed) }
	c, _ := s.answers.Build(key, current, func() (cachedAnswer, int, error) {
		result := f.run(a.Value)
		return cachedAnswer{state.Answer{Value: result, Changed: a.Changed}, v.Line()}, len(key) + state.AnswerSize(result.value), nil
	})
	return c.Value.(filtered)
}

// filteredPrefix begins the cache keys of filtered results. All others begin with a character in UTF-8.
const filteredPrefix = "\xff"
