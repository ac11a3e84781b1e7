package prepared

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/text/lettercase"
)

// Found is the result of executing a prepared query.
type Found struct {
	// Service and TTL are copied from the query, after its template has been rendered.
	Service string `codec:"Service"`
	TTL     string `codec:"TTL"`
	// Entries are ordered by node and ID.
	Entries []health.Entry `codec:"Entries"`
	// Distances holds the estimated round-trip time in seconds to each entry, from the node that
	// the query's Near field selects. It is nil if the query has no such node, or if no distance is
	// known.
	Distances []float64 `codec:"Distances"`
	// Datacenter is the last failover datacenter that responded, or empty. Failovers is the number
	// of failover datacenters that were tried.
	Datacenter string `codec:"Datacenter,omitempty"`
	Failovers  int    `codec:"Failovers,omitempty"`
	// Failures lists the failover datacenters that are unknown or did not respond. See [Found.Err].
	Failures []Failure `codec:"Failures,omitempty"`
	// Volatile is set if the result depends on other datacenters. It can then change although its
	// index stays the same.
	Volatile bool `codec:"Volatile,omitempty"`
	// Ignored holds the IDs of the checks that the query ignores.
	Ignored []string `codec:"Ignored,omitempty"`
	// Tags is the query's tag filter. It is set only if the query has found no instance in the
	// local datacenter.
	Tags []string `codec:"Tags,omitempty"`
}

// Caller returns the value to pass to [health.Distribute] together with f.Entries. It treats the
// checks that the query ignores as passing.
func (f *Found) Caller() health.Caller { return health.Caller{Ignored: f.Ignored} }

// Execute executes a prepared query against the given tables. It returns the result, and the index
// of the last change that the result depends on. It does not fail over to other datacenters. A
// query for a cluster peer or for the service mesh finds nothing.
func (t Table) Execute(c catalog.Table, h health.Table, e *Execute, w *mvcc.Watch) (*Found, uint64, error) {
	q, index, err := t.Explain(e.Name, w)
	if q == nil || err != nil {
		return nil, index, err
	}
	found, index := q.execute(c, h, e, index, w)
	return found, index, nil
}

// execute evaluates a query whose template has already been rendered. index is the Raft index of
// the last change to the stored queries, and a lower bound for the returned index.
func (q *Query) execute(c catalog.Table, h health.Table, e *Execute, index uint64, w *mvcc.Watch) (*Found, uint64) {
	s := &q.Service
	found := &Found{Service: s.Service, TTL: q.TTL, Entries: []health.Entry{}}
	if q.findsNothing(e) {
		return found, index
	}
	caller := health.Caller{OnlyPassing: s.OnlyPassing, Ignored: s.IgnoreCheckIDs, Reaches: s.selects}
	if len(s.IgnoreCheckIDs) > 0 {
		found.Ignored = s.IgnoreCheckIDs
	}
	// Select ignores the policy's MinHealthyPercent. A prepared query fails over to another
	// datacenter instead of returning failed instances.
	found.Entries, _ = h.Select(c, &health.ServiceQuery{Service: s.Service, NodeMeta: s.NodeMeta}, caller, nil)
	if len(found.Entries) == 0 {
		found.Tags = s.Tags
	}
	from, changed := q.watch(c, h, e, w)
	found.setDistances(c, from)
	return found, max(index, changed)
}

func (q *Query) findsNothing(e *Execute) bool {
	s := &q.Service
	return s.Service == "" || s.Failover.SkipLocalDatacenter || s.Peer != "" || s.Connect || e.Connect
}

// watch makes w watch the rows that the query's result depends on, and returns the index of their
// last change. from is the node by whose distance the instances are sorted, or empty.
func (q *Query) watch(c catalog.Table, h health.Table, e *Execute, w *mvcc.Watch) (from string, index uint64) {
	if near := cmp.Or(e.Near, q.Service.Near); near != "" {
		from, index = nearNode(c, h, e, near, w)
		index = max(index, c.CoordinatesIndex(w))
	}
	return from, max(index, c.ServiceIndex(q.Service.Service, w))
}

// ExecuteIndex returns the index that [Table.Execute] would return, without the cost of computing
// the result.
func (t Table) ExecuteIndex(c catalog.Table, h health.Table, e *Execute, w *mvcc.Watch) uint64 {
	q, index, err := t.Explain(e.Name, w)
	if q == nil || err != nil || q.findsNothing(e) {
		return index
	}
	_, changed := q.watch(c, h, e, w)
	return max(index, changed)
}

// Generalize returns a copy of e in which Agent and Address are cleared if the result does not
// depend on them. Requests from different callers can then share one cached result.
func (t Table) Generalize(e Execute) *Execute {
	near := e.Near
	if q, _, _ := t.Explain(e.Name, nil); q != nil {
		near = cmp.Or(near, q.Service.Near)
	}
	if near != "_agent" {
		e.Agent = ""
	}
	if near != "_ip" {
		e.Address = ""
	}
	return &e
}

// selects reports whether an instance matches the query's Tags and ServiceMeta.
func (s *Service) selects(e *health.Entry) bool {
	for _, tag := range s.Tags {
		tag, without := strings.CutPrefix(tag, "!")
		if slices.ContainsFunc(e.Service.Tags, func(t string) bool { return lettercase.Equal(t, tag) }) == without {
			return false
		}
	}
	for key, want := range s.ServiceMeta {
		if value, ok := e.Service.Meta[key]; !ok || value != want {
			return false
		}
	}
	return true
}

// nearNode resolves a query's Near value to a node name, or to "" if no node matches. "_agent"
// stands for the caller's agent, and "_ip" for the node that has the caller's address. It also
// returns the index of the last change that affects this resolution.
func nearNode(c catalog.Table, h health.Table, e *Execute, near string, w *mvcc.Watch) (string, uint64) {
	switch near {
	case "_agent":
		return e.Agent, 0
	case "_ip":
		owner, index := h.Address(c, &catalog.AddressQuery{Address: e.Address}, w)
		if owner != nil && owner.Node != nil {
			return owner.Node.Name, index
		}
		return "", index
	}
	return near, 0
}

// setDistances sets f.Distances to the estimated round-trip times from the node from. The distance
// to an instance on that node is zero. It is infinite if either node has no network coordinate.
func (f *Found) setDistances(c catalog.Table, from string) {
	if from == "" {
		return
	}
	place := func(node string) *catalog.Coordinate {
		if found, _ := c.Coordinates(&catalog.Coordinates{Node: node}, nil); len(found) > 0 {
			return found[0]
		}
		return nil
	}
	here, known := place(from), false
	distances := make([]float64, len(f.Entries))
	for i, e := range f.Entries {
		distances[i] = math.Inf(1)
		if catalog.SameName(e.Node.Name, from) {
			distances[i], known = 0, true
		} else if there := place(e.Node.Name); here != nil && there != nil {
			distances[i], known = here.Distance(there), true
		}
	}
	if known {
		f.Distances = distances
	}
}

// Keep returns a copy of f with only the entries for which may returns true, such as those that the
// caller may read.
func (f *Found) Keep(may func(health.Entry) bool) *Found {
	out := &Found{Service: f.Service, TTL: f.TTL, Entries: []health.Entry{}, Datacenter: f.Datacenter, Failovers: f.Failovers,
		Failures: f.Failures, Volatile: f.Volatile, Ignored: f.Ignored, Tags: f.Tags}
	for i, e := range f.Entries {
		if !may(e) {
			continue
		}
		out.Entries = append(out.Entries, e)
		if f.Distances != nil {
			out.Distances = append(out.Distances, f.Distances[i])
		}
	}
	return out
}

// Ordered returns the entries sorted by distance, nearest first. Entries at the same distance are
// in random order. shuffle must work like [math/rand/v2.Shuffle].
func (f *Found) Ordered(shuffle func(n int, swap func(i, j int))) []*health.Entry {
	order := make([]int, len(f.Entries))
	for i := range order {
		order[i] = i
	}
	shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	if f.Distances != nil {
		slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(f.Distances[a], f.Distances[b]) })
	}
	out := make([]*health.Entry, len(order))
	for i, at := range order {
		out[i] = &f.Entries[at]
	}
	return out
}
