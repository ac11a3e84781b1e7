package overview

import (
	"cmp"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/text/lettercase"
)

// Source is the state that a report describes.
type Source struct {
	Catalog catalog.Table
	Health  health.Table
	// SeesNode and SeesService report whether the caller may read a node or a service. Summary must
	// have been filtered with the same functions.
	SeesNode, SeesService func(name string) bool
	Summary               *health.Summary
	History               History
	// At is the time of the state. Removals must be the result of [Removals.List] for that time,
	// filtered by [Unintended].
	At       int64
	Removals []Removal
	// OnlyPassing makes instances with warnings count as unavailable, like Query.OnlyPassing.
	OnlyPassing bool
}

// History is what a server remembers of the writes that led to a [Source].
type History interface {
	// Steps calls visit for each step in the retained history, newest first. It returns the time at
	// which that history begins.
	Steps(visit func(Step)) (begins int64)
	// StartOf returns the time at which a check was registered. It returns zero if the time is
	// unknown, or if the registration continued a crash loop.
	StartOf(*health.Check) int64
	// Restarts reports whether a service is in a crash loop.
	Restarts(service string) bool
}

// entries returns the instances of a service that the caller may read.
func (src *Source) entries(service string) []health.Entry {
	entries, _ := src.Health.Service(src.Catalog, &health.ServiceQuery{Service: service}, nil)
	return slices.DeleteFunc(entries, func(e health.Entry) bool { return src.SeesNode != nil && !src.SeesNode(e.Node.Name) })
}

// traffic returns the number of available instances of a service, and whether the service is down,
// which means that no instance gets traffic.
func (src *Source) traffic(s *health.ServiceSummary) (available int, down bool) {
	if available = s.Available(); s.Counts.Warning+s.Counts.Critical+s.Drained == 0 {
		return available, available == 0 && !s.FailOpen
	}
	entries := src.entries(s.Name)
	d := health.Distribute(entries, health.Caller{OnlyPassing: src.OnlyPassing})
	if !s.FailOpen {
		available = len(entries) - len(d.Excluded)
	}
	return available, d.First() == nil
}

// Step is one write in the history of the state. It holds the time of a Raft command, the rows that
// the command changed, and the tables as they were afterwards.
type Step struct {
	At      int64
	Changes []mvcc.Change
	Catalog catalog.Table
	Health  health.Table
}

// Build computes the overview report for a query from the state in src.
func Build(q *Query, src Source) *Report {
	src.OnlyPassing = q.OnlyPassing
	r, services := count(src.Summary, &src)
	r.countAgents(src)
	causes := newCauses()
	for _, s := range services[:r.Totals.Attention] {
		entries := src.entries(s.Name)
		for i := range entries {
			causes.add(&src, s, &entries[i])
		}
	}
	changes := newChanges(src, q.limits().changes)
	r.HistoryBegins = src.History.Steps(func(s Step) {
		causes.findOnsets(s)
		changes.add(s)
	})
	r.Changes = changes.list()
	causes.report(r, q.limits().causes)
	r.listAbsent(src, q.limits().services)
	r.listServices(q, services)
	return r
}

// count returns a new report with the totals of a summary, and a list of all services. The services
// that need attention come first in the list.
func count(summary *health.Summary, src *Source) (*Report, []*Service) {
	r := &Report{
		Servers: Agents{Failed: []string{}}, Clients: Agents{Failed: []string{}},
		Totals: Totals{Nodes: len(summary.Nodes), Services: len(summary.Services)},
		Causes: []Cause{}, Services: []Service{}, Changes: []Change{},
	}
	services := make([]*Service, len(summary.Services))
	for i, from := range summary.Services {
		available, down := src.traffic(&from)
		s := &Service{
			Name: from.Name, Total: from.Counts.Passing + from.Counts.Warning + from.Counts.Critical, Available: available,
			Critical: from.Counts.Critical, Warning: from.Counts.Warning, Drained: from.Drained, Canaries: from.Canaries,
			FailOpen: from.FailOpen, Causes: []int{},
		}
		services[i] = s
		r.Totals.Instances += s.Total
		r.Totals.Available += s.Available
		if s.needsAttention() {
			r.Totals.Attention++
		}
		if down {
			r.Totals.Down++
		}
	}
	slices.SortStableFunc(services, func(a, b *Service) int {
		return cmp.Or(cmp.Compare(b.lost(), a.lost()), trueFirst(a.Warning > 0, b.Warning > 0), trueFirst(a.Canaries > 0, b.Canaries > 0))
	})
	return r, services
}

// countAgents fills in r.Servers and r.Clients. It counts only the nodes that run an agent, which
// their serfHealth check shows.
func (r *Report) countAgents(src Source) {
	servers := map[string]bool{}
	instances, _ := src.Catalog.Instances(&catalog.Instances{Service: catalog.ServerService}, nil)
	for _, in := range instances {
		servers[in.Node.Name] = true
	}
	for _, n := range src.Summary.Nodes {
		switch gossip := src.Health.Check(n.Name, health.SerfHealth); {
		case gossip == nil:
		case servers[n.Name]:
			r.Servers.Add(n.Name, gossip.Status != health.Critical)
		default:
			r.Clients.Add(n.Name, gossip.Status != health.Critical)
		}
	}
}

func (r *Report) listServices(q *Query, services []*Service) {
	for _, s := range first(services, q.limits().services) {
		if q.All || s.needsAttention() || s.Canaries > 0 {
			s.Name = truncate(s.Name)
			r.Services = append(r.Services, *s)
		}
	}
}

func first[T any](list []T, n int) []T { return list[:min(len(list), n)] }

// trueFirst compares two booleans so that true sorts before false.
func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

func fold(name string) string { return lettercase.Lower(name) }

// place identifies an instance or a check, by the name of its node in lower case and by its ID.
// With an empty ID, it identifies the node itself.
type place struct{ node, id string }

func placeOf(node, id string) place { return place{fold(node), id} }

// rows returns the versions of a changed row before and after the change. ok is false if the row
// does not have type R. old is zero for a new row, and now is zero for a deleted row.
func rows[R any](c mvcc.Change) (old, now R, ok bool) {
	old, was := c.Before.(R)
	now, is := c.After.(R)
	return old, now, was || is
}
