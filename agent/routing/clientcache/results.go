package clientcache

import (
	"cmp"
	"reflect"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
)

// entriesOf converts any discovery result to a list of entries. The entry for a node has no
// Service, and the entry for a service name has no Node.
func entriesOf(value any) (entries []health.Entry) {
	if IsEmpty(value) {
		return nil
	}
	switch v := value.(type) {
	case []health.Entry:
		return v
	case *prepared.Found:
		// If a prepared query has failed over, its instances are in another datacenter. Return no
		// entries in that case, because the cache adds lost instances only to results of the local
		// datacenter.
		if v.Datacenter == "" {
			return v.Entries
		}
	case []*catalog.Instance:
		for _, i := range v {
			entries = append(entries, health.Entry{Node: i.Node, Service: i.Service})
		}
	case catalog.ServiceTags:
		for _, s := range v {
			entries = append(entries, health.Entry{Service: &catalog.Service{Name: s.Name, Tags: s.Tags}})
		}
	case *catalog.Node:
		return []health.Entry{{Node: v}}
	case *catalog.AddressOwner:
		return []health.Entry{{Node: v.Node, Service: v.Service}}
	}
	return entries
}

// merge returns the servers' result, value, with the given items added. An item replaces the entry
// for the same instance in value. The parameter shape is the earlier result that the items came
// from, and determines the type of the returned value.
func merge(value, shape any, items []heldItem) any {
	var entries []health.Entry
	for _, i := range items {
		entries = append(entries, i.Entry)
	}
	entries = append(entries, entriesOf(value)...)
	slices.SortStableFunc(entries, func(a, b health.Entry) int {
		x, y := targetOf(a), targetOf(b)
		return cmp.Or(cmp.Compare(x.Node, y.Node), cmp.Compare(x.ID, y.ID), cmp.Compare(x.Service, y.Service))
	})
	entries = slices.CompactFunc(entries, func(a, b health.Entry) bool { return targetOf(a) == targetOf(b) })
	switch v := shape.(type) {
	case []health.Entry:
		return entries
	case *prepared.Found:
		found := *v
		found.Entries, found.Distances = entries, nil
		return &found
	case []*catalog.Instance:
		instances := make([]*catalog.Instance, len(entries))
		for i, e := range entries {
			instances[i] = &catalog.Instance{Node: e.Node, Service: e.Service}
		}
		return instances
	case catalog.ServiceTags:
		services := make(catalog.ServiceTags, len(entries))
		for i, e := range entries {
			services[i] = catalog.NamedTags{Name: e.Service.Name, Tags: e.Service.Tags}
		}
		return services
	}
	// The query returns a single node or instance, and the servers have not returned a different
	// one. Serve the earlier result.
	if len(entries) == 1 {
		return shape
	}
	return value
}

func targetOf(e health.Entry) (t health.HeldTarget) {
	if e.Node != nil {
		t.Node = e.Node.Name
	}
	if e.Service != nil {
		t.ID, t.Service = e.Service.ID, e.Service.Name
	}
	return t
}

// isAvailable reports whether the entry e of a result may receive traffic. Only the result of a
// service query can contain entries that may not.
func isAvailable(value any, e *health.Entry) bool {
	_, unfiltered := value.([]health.Entry)
	return !unfiltered || healthy(e)
}

// availableIn returns the available entries of a result.
func availableIn(value any) (items []heldItem) {
	for _, e := range entriesOf(value) {
		if isAvailable(value, &e) {
			items = append(items, heldItem{Entry: e, target: targetOf(e)})
		}
	}
	return items
}

// listing holds what a query's result says about one instance or node: whether it is available, and
// at which address and ports.
type listing struct {
	available bool
	address   string
	port      int
	ports     string // the named ports
}

func listingOf(e health.Entry, available bool) listing {
	l := listing{available: available}
	if e.Node != nil {
		l.address = e.Node.Address
	}
	if e.Service != nil {
		l.address, l.port = cmp.Or(e.Service.Address, l.address), e.Service.Port
		l.ports = e.Service.Ports.String()
	}
	return l
}

// covers reports whether l lists the instance i as available at the same address and ports,
// including its named ports. The cache then no longer needs to add i to the servers' result.
// Comparing IDs is not enough, because an old snapshot can have the same ID at an earlier address.
func (l listing) covers(i heldItem) bool { return l == listingOf(i.Entry, true) }

func listingsIn(value any) map[health.HeldTarget]listing {
	listed := map[health.HeldTarget]listing{}
	for _, e := range entriesOf(value) {
		listed[targetOf(e)] = listingOf(e, isAvailable(value, &e))
	}
	return listed
}

// isLostQuery reports whether a result says that its prepared query does not exist.
func isLostQuery(value any) bool {
	found, ok := value.(*prepared.Found)
	return ok && found == nil
}

// emptyLike returns the empty result of the same type.
func emptyLike(value any) any { return reflect.Zero(reflect.TypeOf(value)).Interface() }

// finder matches the result of a prepared query, whose instances are returned by its method
// Ordered.
type finder interface {
	Ordered(shuffle func(n int, swap func(i, j int))) []*health.Entry
}

// ErrUnsure is returned instead of a result that may be empty only because this agent is joining or
// leaving the cluster.
var ErrUnsure = &mvcc.Error{Code: mvcc.RetryElsewhere, Text: "this agent is joining or leaving the cluster, so an empty result is not reliable"}

// FindsNone reports whether a result has no available instance.
func FindsNone(value any) bool {
	if IsEmpty(value) {
		return true
	}
	switch v := value.(type) {
	case []health.Entry:
		return !slices.ContainsFunc(v, func(e health.Entry) bool { return healthy(&e) })
	case finder:
		return !slices.ContainsFunc(v.Ordered(func(int, func(i, j int)) {}), healthy)
	}
	return false
}

func healthy(e *health.Entry) bool {
	_, ok := e.Weight(false)
	return ok
}
