package health

import (
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/kv"
)

// Changes is the query behind change streams. It asks how the results of the queries in Of have
// changed after the Raft index Since, one log entry at a time. If Since is zero, it asks for their
// current results instead. The result is a *[Changed].
//
// If the server's history of changes does not reach back to Since, the error has the code
// [mvcc.Compacted].
type Changes struct {
	Of    []Watched `codec:"Of"`
	Since uint64    `codec:"Since"`
	// Sight is the fingerprint of the cluster and of the caller's permissions that the previous
	// result returned in [Changed.Sight]. The query is rejected if either has changed since then.
	// An empty Sight disables this test.
	Sight string `codec:"Sight"`
}

// From returns a copy of the query that asks for the changes after index. It never moves Since
// backward.
func (q *Changes) From(index uint64) *Changes {
	later := *q
	later.Since = max(index, q.Since)
	return &later
}

// The kinds of query that a change stream can watch. The numbers are sent between agents, so they
// must not change.
const (
	WatchService   = 1 // the instances of the service Name, with their checks
	WatchKey       = 2 // the key Name
	WatchPrefix    = 3 // the keys that begin with Name
	WatchServices  = 4 // the names of all services with their tags
	WatchNodes     = 5 // all nodes
	WatchInstances = 6 // the instances of all services
)

// Watched identifies a query whose result a change stream watches. Kind is one of the Watch
// constants.
type Watched struct {
	Kind int    `codec:"Kind"`
	Name string `codec:"Name"`
}

// Query returns the ordinary read query that f stands for, or nil if f.Kind is unknown.
func (f Watched) Query() any {
	switch f.Kind {
	case WatchService:
		return &ServiceQuery{Service: f.Name}
	case WatchKey:
		return &kv.Get{Key: f.Name}
	case WatchPrefix:
		return &kv.List{Prefix: f.Name}
	case WatchServices:
		return &catalog.Services{}
	case WatchNodes:
		return &catalog.Nodes{}
	case WatchInstances:
		return &catalog.Instances{}
	}
	return nil
}

// Changed is the result of a [Changes] query.
type Changed struct {
	// Index is the Raft index of the state from which the result was computed. Steps includes all
	// changes up to this index.
	Index uint64 `codec:"Index"`
	// Sight is a fingerprint of the cluster ID and of the caller's ACL permissions. Callers with
	// equal fingerprints see the same rows.
	Sight string `codec:"Sight"`
	// Steps lists the changes in the order of the Raft log. The steps of one log entry are in the
	// order of [Changes.Of].
	Steps []Step `codec:"Steps"`
}

// Step describes how the log entry at Index changed the result of one watched query.
type Step struct {
	Index uint64 `codec:"Index"`
	// Of is the position of the watched query in [Changes.Of].
	Of int `codec:"Of"`
	// Before and After hold the rows that the log entry changed, in their old and new versions.
	Before Rows `codec:"Before"`
	After  Rows `codec:"After"`
}

// Rows holds some or all rows of a watched query's result. At most one field is set, depending on
// the kind of query.
type Rows struct {
	Entries   []Entry             `codec:"Entries"`
	Keys      []*kv.Entry         `codec:"Keys"`
	Services  catalog.ServiceTags `codec:"Services"`
	Nodes     []*catalog.Node     `codec:"Nodes"`
	Instances []*catalog.Instance `codec:"Instances"`
}

// RowsOf converts the result of an ordinary query, as returned by [Watched.Query], to Rows.
func RowsOf(value any) Rows {
	switch v := value.(type) {
	case []Entry:
		return Rows{Entries: v}
	case *kv.Entry:
		if v != nil {
			return Rows{Keys: []*kv.Entry{v}}
		}
	case []*kv.Entry:
		return Rows{Keys: v}
	case catalog.ServiceTags:
		return Rows{Services: v}
	case []*catalog.Node:
		return Rows{Nodes: v}
	case []*catalog.Instance:
		return Rows{Instances: v}
	}
	return Rows{}
}

// Len returns the number of rows.
func (r *Rows) Len() int {
	return len(r.Entries) + len(r.Keys) + len(r.Services) + len(r.Nodes) + len(r.Instances)
}

// Filter applies a filter, such as an ACL filter, to the rows. The filter takes and returns an
// ordinary query result. Filter returns the remaining rows, and whether the filter removed any.
func (r *Rows) Filter(filter func(value any) (any, bool)) (Rows, bool) {
	var list any
	switch {
	case len(r.Entries) > 0:
		list = r.Entries
	case len(r.Keys) > 0:
		list = r.Keys
	case len(r.Services) > 0:
		list = r.Services
	case len(r.Nodes) > 0:
		list = r.Nodes
	case len(r.Instances) > 0:
		list = r.Instances
	default:
		return *r, false
	}
	left, removed := filter(list)
	return RowsOf(left), removed
}

// Equal reports whether two entries refer to the same stored rows. It compares pointers, not
// contents. Only the parts that each read builds anew, which are reweighted instances and drain
// checks, are compared by content.
func (e *Entry) Equal(o *Entry) bool {
	if e.Node != o.Node || !e.sameService(o) || e.FailOpen != o.FailOpen || e.GroupShare != o.GroupShare || len(e.Checks) != len(o.Checks) {
		return false
	}
	for i := range e.Checks {
		if a, b := e.Checks[i], o.Checks[i]; a != b && !(a.isDrain() && a.Equal(b)) {
			return false
		}
	}
	return true
}

// Same reports whether r and o refer to the same stored rows. Like [Entry.Equal], it compares
// stored rows by pointer, not by content.
func (r *Rows) Same(o *Rows) bool {
	return slices.EqualFunc(r.Entries, o.Entries, func(a, b Entry) bool { return a.Equal(&b) }) &&
		slices.Equal(r.Keys, o.Keys) && slices.Equal(r.Nodes, o.Nodes) &&
		slices.EqualFunc(r.Instances, o.Instances, func(a, b *catalog.Instance) bool { return *a == *b }) &&
		slices.EqualFunc(r.Services, o.Services, func(a, b catalog.NamedTags) bool { return a.Name == b.Name && slices.Equal(a.Tags, b.Tags) })
}
