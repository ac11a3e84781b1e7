package telemetry

import (
	"slices"
	"strings"
)

// Filter selects the series that are exported. Allow and Block hold prefixes of metric names, and
// the longest matching prefix decides.
type Filter struct {
	Allow, Block []string
	// Others says whether a series is exported if no prefix in either list matches.
	Others bool
}

// passes reports whether the filter allows a series. names holds the alternative forms of the
// series' name, with and without the host name.
func (f *Filter) passes(names ...string) bool {
	longest, pass := -1, f.Others
	look := func(list []string, allowed bool) {
		for _, beginning := range list {
			if len(beginning) > longest && anyHasPrefix(names, beginning) {
				longest, pass = len(beginning), allowed
			}
		}
	}
	look(f.Block, false) // first, so that Block wins if both lists have a prefix
	look(f.Allow, true)
	return pass
}

func anyHasPrefix(names []string, beginning string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, beginning) })
}

// Idle returns the prefixes in f that match no known metric. Such a prefix may still match a series
// that is created later.
func (r *Registry) Idle(f Filter) (idle []string) {
	for _, beginning := range append(append([]string{}, f.Allow...), f.Block...) {
		found := false
		for i := range table {
			name := r.fullName(table[i].name)
			found = found || anyHasPrefix([]string{name, r.withHost(table[i].kind, name)}, beginning)
		}
		if !found {
			idle = append(idle, beginning)
		}
	}
	return idle
}
