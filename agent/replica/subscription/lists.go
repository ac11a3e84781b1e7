package subscription

import (
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// Differences are defined only for lists of service entries. To send another list as differences,
// the server wraps each of its rows in a service entry. It does that for blocking queries, but not
// in subscriptions.

// Wrap converts a list of checks, nodes, instances or service names to a list with one service
// entry for each row. It returns any other value unchanged. The queries with such results are
// declared with listDiffs in package state.
func Wrap(value any) any {
	switch rows := value.(type) {
	case []*health.Check:
		return convert(rows, func(i int) health.Entry { return health.Entry{Checks: rows[i : i+1]} })
	case []*catalog.Node:
		return convert(rows, func(i int) health.Entry { return health.Entry{Node: rows[i]} })
	case []*catalog.Instance:
		return convert(rows, func(i int) health.Entry { return health.Entry{Node: rows[i].Node, Service: rows[i].Service} })
	case catalog.ServiceTags:
		return convert(rows, func(i int) health.Entry {
			return health.Entry{Service: &catalog.Service{Name: rows[i].Name, Tags: rows[i].Tags}}
		})
	}
	return value
}

// PatchList is like [PatchAll], for the result of a service query or for a list that [Wrap] has
// converted. It also returns the unwrapped value, which has the result type of q.
func PatchList(old *Result, q any, body []byte) (*Result, any, error) {
	result, err := PatchAll(old, &health.ServiceQuery{}, body)
	if err != nil {
		return nil, nil, err
	}
	list, ok := unwrap(q, result.Value.([]health.Entry))
	if !ok {
		return nil, nil, errMalformed
	}
	return result, list, nil
}

// unwrap reverses [Wrap] for a result of q. It returns false if an entry lacks the kind of row that
// q returns.
func unwrap(q any, entries []health.Entry) (list any, ok bool) {
	ok = true
	switch q.(type) {
	case *health.ServiceQuery:
		list = entries
	case *catalog.Nodes:
		list = convert(entries, func(i int) *catalog.Node {
			ok = ok && entries[i].Node != nil
			return entries[i].Node
		})
	case *catalog.Instances:
		list = convert(entries, func(i int) *catalog.Instance {
			ok = ok && entries[i].Node != nil && entries[i].Service != nil
			return &catalog.Instance{Node: entries[i].Node, Service: entries[i].Service}
		})
	case *catalog.Services:
		list = catalog.ServiceTags(convert(entries, func(i int) catalog.NamedTags {
			if ok = ok && entries[i].Service != nil; !ok {
				return catalog.NamedTags{}
			}
			return catalog.NamedTags{Name: entries[i].Service.Name, Tags: entries[i].Service.Tags}
		}))
	default:
		list = convert(entries, func(i int) *health.Check {
			if ok = ok && len(entries[i].Checks) == 1 && entries[i].Checks[0] != nil; !ok {
				return nil
			}
			return entries[i].Checks[0]
		})
	}
	return list, ok
}

// convert returns the result of at for each position of a list, or nil for a nil list.
func convert[From, To any](list []From, at func(i int) To) []To {
	if list == nil {
		return nil
	}
	out := make([]To, len(list))
	for i := range out {
		out[i] = at(i)
	}
	return out
}
