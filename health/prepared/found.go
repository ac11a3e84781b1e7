package prepared

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Found is what a query found.
type Found struct {
	// Service and TTL are those of the query, with its template filled in.
	Service string `codec:"Service"`
	TTL     string `codec:"TTL"`
	// Entries are ordered by node and ID.
	Entries []health.Entry `codec:"Entries"`
	// Distances are the round trips to the entries in seconds, from the node that they are to be
	// near to. It is nil if there is none, or nothing is known of it.
	Distances []float64 `codec:"Distances"`
	// Datacenter is the last failover datacenter that responded, or empty. Failovers counts those
	// that were tried.
	Datacenter string `codec:"Datacenter,omitempty"`
	Failovers  int    `codec:"Failovers,omitempty"`
	// Failures lists the failover datacenters that were tried and gave no result. See [Found.Err].
	Failures []Failure `codec:"Failures,omitempty"`
	// Volatile is set if the result depends on other datacenters, which its index does not cover.
	Volatile bool `codec:"Volatile,omitempty"`
	// Ignored holds the IDs of the checks that the query ignores.
	Ignored []string `codec:"Ignored,omitempty"`
	// Tags are those of the query. They are set only if it has found no local instance.
	Tags []string `codec:"Tags,omitempty"`
}

// Caller returns the caller for which [health.Distribute] gives the shares of the entries.
func (f *Found) Caller() health.Caller {
	return health.Caller{Ignores: func(c *health.Check) bool {
		// Servers before 0.5 send no list. A critical check of a found instance must have been ignored.
		return c.Status == health.Critical || slices.Contains(f.Ignored, c.ID)
	}}
}

// Execute returns the result of an [Execute] as of the given tables, and the index of the last
// change of what it depends on. It does not fail over. A query for a peer or for the service
// mesh finds nothing.
func (t Table) Execute(c catalog.Table, h health.Table, e *Execute, w *mvcc.Watch) (*Found, uint64, error) {
	q, index, err := t.Explain(e.Name, w)
	if q == nil || err != nil {
		return nil, index, err
	}
	found, index := q.execute(c, h, e, index, w)
	return found, index, nil
}

// execute evaluates a rendered query that last changed at index.
func (q *Query) execute(c catalog.Table, h health.Table, e *Execute, index uint64, w *mvcc.Watch) (*Found, uint64) {
	s := &q.Service
	found := &Found{Service: s.Service, TTL: q.TTL, Entries: []health.Entry{}}
	if q.findsNothing(e) {
		return found, index
	}
	caller := health.Caller{OnlyPassing: s.OnlyPassing, Reaches: s.selects}
	if len(s.IgnoreCheckIDs) > 0 {
		caller.Ignores, found.Ignored = func(c *health.Check) bool { return slices.Contains(s.IgnoreCheckIDs, c.ID) }, s.IgnoreCheckIDs
	}
	// A query does not fail open. It fails over instead.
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

// watch adds what the result of a rendered query depends on to w. It returns the node by whose distance the
// instances are sorted, if any, and the index of the last change.
func (q *Query) watch(c catalog.Table, h health.Table, e *Execute, w *mvcc.Watch) (from string, index uint64) {
	if near := cmp.Or(e.Near, q.Service.Near); near != "" {
		from, index = nearNode(c, h, e, near, w)
		index = max(index, c.CoordinatesIndex(w))
	}
	return from, max(index, c.ServiceIndex(q.Service.Service, w))
}

// ExecuteIndex returns the index of [Table.Execute] without computing its result.
func (t Table) ExecuteIndex(c catalog.Table, h health.Table, e *Execute, w *mvcc.Watch) uint64 {
	q, index, err := t.Explain(e.Name, w)
	if q == nil || err != nil || q.findsNothing(e) {
		return index
	}
	_, changed := q.watch(c, h, e, w)
	return max(index, changed)
}

// Generalize returns e without the fields that its result does not depend on, so that callers can share that.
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

// selects reports whether an instance has the tags and the metadata.
func (s *Service) selects(e *health.Entry) bool {
	for _, tag := range s.Tags {
		tag, without := strings.CutPrefix(tag, "!")
		if slices.ContainsFunc(e.Service.Tags, func(t string) bool { return strings.EqualFold(t, tag) }) == without {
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

// nearNode returns the name of the node that instances are to be near to, or nothing, and the index
// of the last change of which one that is.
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

// setDistances sets the distances from a node. To itself it has none. Those to nodes that nothing is
// known of are infinite.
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

// Keep returns what is left of f if only some entries may be seen.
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

// Ordered returns the entries with the nearest first, and those that are equally near in the
// order that shuffle gives them, as [math/rand/v2.Shuffle] does.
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

// Candidate returns an instance that was found with its own weight. [Found.Caller] also takes account of
// ignored warnings and of the other instances.
func Candidate(e *health.Entry) health.Candidate {
	c := health.Candidate{Entry: e}
	if first := health.Distribute([]health.Entry{*e}, new(Found).Caller()).First(); first != nil {
		c.Weight = first[0].Weight
	}
	return c
}
