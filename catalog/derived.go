package catalog

import "strings"

// Derived is a value that was computed from what [Table.ServiceIndex] covers for one service.
type Derived[T any] struct {
	Value T
	// mark is the row of that index. Unlike the index, it also differs in a restored or discarded version of the table.
	mark *Mark
}

// Derive returns a value for each service, ordered by name. It reuses the values in old whose service has not changed,
// and calls compute for the others, with the name in lower case. old is nil, or the result for any version of the
// table, and is not modified. dropped has its other values.
func Derive[T any](t Table, old []Derived[T], compute func(service string) T) (all []Derived[T], dropped []T) {
	all = make([]Derived[T], 0, len(old)+1)
	for key, mark := range t.marks.Prefix(markService, nil) {
		for len(old) > 0 && old[0].mark != mark && old[0].mark.Name <= key {
			dropped, old = append(dropped, old[0].Value), old[1:]
		}
		if len(old) > 0 && old[0].mark == mark {
			all, old = append(all, old[0]), old[1:]
		} else {
			all = append(all, Derived[T]{compute(strings.TrimPrefix(key, markService)), mark})
		}
	}
	for _, gone := range old {
		dropped = append(dropped, gone.Value)
	}
	return all, dropped
}
