package health

import (
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/kv"
)

// Changes asks what every command has changed in the answers to some queries since an
// index or, if that is zero, for the answers themselves. The result is a *[Changed]. Where
// the history does not reach back to the index, the error has code [mvcc.Compacted].
type Changes struct {
	Of    []Followed `codec:"Of"`
	Since uint64     `codec:"Since"`
	// Sight is what the asker may see, as [Changed] told it before. If it is something else
	// by now, the asker is refused. Empty asks for nothing.
	Sight string `codec:"Sight"`
}

// From returns the question for what comes after a later index.
func (q *Changes) From(index uint64) *Changes {
	later := *q
	later.Since = max(index, q.Since)
	return &later
}

// What can be followed. The numbers cross the wire: append only.
const (
	FollowService   = 1 // the entries of the service Name
	FollowKey       = 2 // the key Name
	FollowPrefix    = 3 // the keys that begin with Name
	FollowServices  = 4 // the names of all services with their tags
	FollowNodes     = 5 // all nodes
	FollowInstances = 6 // the instances of all services
)

// Followed is a query whose answer is followed.
type Followed struct {
	Kind int    `codec:"Kind"`
	Name string `codec:"Name"`
}

// Query returns the ordinary query, or nil for an unknown kind.
func (f Followed) Query() any {
	switch f.Kind {
	case FollowService:
		return &ServiceQuery{Service: f.Name}
	case FollowKey:
		return &kv.Get{Key: f.Name}
	case FollowPrefix:
		return &kv.List{Prefix: f.Name}
	case FollowServices:
		return &catalog.Services{}
	case FollowNodes:
		return &catalog.Nodes{}
	case FollowInstances:
		return &catalog.Instances{}
	}
	return nil
}

// Changed is what has changed since an index.
type Changed struct {
	// Index is that of the state which answers. Nothing that happened up to it is missing.
	Index uint64 `codec:"Index"`
	// Sight stands for what the asker may see, and for the cluster. Two askers with equal
	// ones see the same.
	Sight string `codec:"Sight"`
	// Steps are in the order of the log, and those of one entry in that of [Changes.Of].
	Steps []Step `codec:"Steps"`
}

// Step is what the log entry of an index changed in one answer.
type Step struct {
	Index uint64 `codec:"Index"`
	// Of is the place in [Changes.Of].
	Of int `codec:"Of"`
	// Before and After are the rows that differ, as they were and as they are.
	Before Rows `codec:"Before"`
	After  Rows `codec:"After"`
}

// Rows are some of an answer. One field is set, by what is followed.
type Rows struct {
	Entries   []Entry             `codec:"Entries"`
	Keys      []*kv.Entry         `codec:"Keys"`
	Services  catalog.ServiceTags `codec:"Services"`
	Nodes     []*catalog.Node     `codec:"Nodes"`
	Instances []*catalog.Instance `codec:"Instances"`
}

// RowsOf returns the rows of the ordinary answer to what is followed.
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

// Len is the number of rows.
func (r *Rows) Len() int {
	return len(r.Entries) + len(r.Keys) + len(r.Services) + len(r.Nodes) + len(r.Instances)
}

// Cut returns what a filter of ordinary answers leaves, and whether it removed anything.
func (r *Rows) Cut(filter func(value any) (any, bool)) (Rows, bool) {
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

// Equal reports whether two entries are made of the same rows, not of equal ones.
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

// Same reports whether two lists are made of the same rows, not of equal ones.
func (r *Rows) Same(o *Rows) bool {
	return slices.EqualFunc(r.Entries, o.Entries, func(a, b Entry) bool { return a.Equal(&b) }) &&
		slices.Equal(r.Keys, o.Keys) && slices.Equal(r.Nodes, o.Nodes) &&
		slices.EqualFunc(r.Instances, o.Instances, func(a, b *catalog.Instance) bool { return *a == *b }) &&
		slices.EqualFunc(r.Services, o.Services, func(a, b catalog.NamedTags) bool { return a.Name == b.Name && slices.Equal(a.Tags, b.Tags) })
}
