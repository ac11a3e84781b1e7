package api

import (
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// healthService shows the instances of a service with their checks.
func healthService(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingService)
	}
	passing, err := c.passing()
	if err != nil {
		return nil, err
	}
	pick, err := c.pick()
	if err != nil {
		return nil, err
	}
	o, keep, err := readFiltered[serviceEntry](c)
	if err != nil {
		return nil, err
	}
	show := func(e health.Entry) *serviceEntry { return newServiceEntry(&e, c.shownDatacenter()) }
	caller := health.Caller{Zone: c.zone(), OnlyPassing: passing}
	var filter func(health.Entry) bool
	if c.has("filter") {
		filter = func(e health.Entry) bool { return keep(show(e)) }
	}
	q := &health.ServiceQuery{Service: c.rest, Tags: c.query["tag"], NodeMeta: c.nodeMeta()}
	entries, meta, err := readDiscovery[[]health.Entry](c, o, q)
	if err != nil {
		return nil, err
	}
	c.setMeta(meta, true)
	if c.value("peer") != "" {
		entries = nil // Muster has no peers
	}
	c.reportFailOpen(entries)
	if pick > 0 {
		picked := pickService(published(entries, caller, filter), pick, caller)
		return translated(c, lazily(sortedNear(c, o, picked, nodeOfEntry), show, nil)), nil
	}
	return near(c, o, meta, entries, nodeOfEntry, func(rows []health.Entry) lazyList[*serviceEntry] {
		if passing {
			rows = health.Available(rows, health.Caller{OnlyPassing: true})
		}
		return lazily(published(rows, caller, filter), show, nil)
	}), nil
}

// published returns the entries that pass a filter, which may be nil, with the weights that give the
// percentages among them. The filter sees the entries as a request without it would.
func published(entries []health.Entry, caller health.Caller, filter func(health.Entry) bool) []health.Entry {
	all := health.Publish(entries, caller)
	if filter == nil {
		return all
	}
	var kept []health.Entry
	for i := range all {
		if filter(all[i]) {
			kept = append(kept, entries[i])
		}
	}
	return health.Publish(kept, caller)
}

func nodeOfEntry(e health.Entry) string { return e.Node.Name }

// AllPass reports whether ?passing selects e. Every check must pass, unless a traffic policy
// drains the instance or fails open.
func AllPass(e *health.Entry) bool {
	_, ok := e.Weight(true)
	return ok
}

// zone returns the caller's zone, which has no meaning in another datacenter.
func (c *call) zone() string {
	if mvcc.IsRemote(c.datacenter(), c.h.Config.Datacenter) {
		return ""
	}
	return c.h.Config.Zone
}

// passing reads whether only healthy instances are wanted.
func (c *call) passing() (bool, error) {
	passing, err := c.boolean("passing")
	if err != nil {
		return false, badRequest(textInvalidPassing)
	}
	return passing, nil
}

// healthNode shows all checks of a node and of the instances on it.
func healthNode(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingNode)
	}
	return c.checks(&health.NodeChecks{Node: c.rest, Drains: true})
}

// healthChecks shows the checks of all instances of a service.
func healthChecks(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingService)
	}
	return c.checks(&health.ServiceChecks{Service: c.rest, NodeMeta: c.nodeMeta()})
}

// healthState shows all checks with a status. One that no check has is no
// error: checkers of their own may register any.
func healthState(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingState)
	}
	return c.checks(&health.StateChecks{State: c.rest, NodeMeta: c.nodeMeta()})
}

// checks answers with those checks that a query finds and that pass the filter.
func (c *call) checks(q any) (any, error) {
	o, keep, err := readFiltered[healthCheck](c)
	if err != nil {
		return nil, err
	}
	readChecks := readDiscovery[[]*health.Check]
	if _, ofNode := q.(*health.NodeChecks); ofNode {
		readChecks = read[[]*health.Check]
	}
	checks, meta, err := readChecks(c, o, q)
	if err != nil {
		return nil, err
	}
	c.setMeta(meta, true)
	return near(c, o, meta, checks, func(h *health.Check) string { return h.Node }, func(rows []*health.Check) lazyList[*healthCheck] {
		return lazily(rows, newHealthCheck, keep)
	}), nil
}
