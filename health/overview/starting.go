package overview

import (
	"cmp"
	"slices"
	"time"

	"github.com/muster-sd/muster/health"
)

// Start describes the instances of one service that are starting, which means that they await their
// first check result.
type Start struct {
	Instances int `codec:"Instances"`
	// Due is the earliest time at which the first check result of one of these instances becomes
	// overdue.
	Due int64 `codec:"Due"`
	// Only is set if all instances of the service are starting.
	Only bool `codec:"Only"`
	// Cause is the index of these instances' cause in [Report.Causes]. It can be out of range,
	// because that list is truncated.
	Cause int `codec:"Cause"`
}

// StartingUntil returns the time until which an instance counts as starting instead of failing. It
// returns zero unless the instance is critical only because its checks have no result yet.
//
// A deadline is needed because a check that fails without output changes nothing in the catalog,
// and would look as if it were starting forever. startOf returns a check's registration time, like
// [History.StartOf].
func StartingUntil(e *health.Entry, startOf func(*health.Check) int64) (until int64) {
	for _, c := range e.Checks {
		if c.Status != health.Critical {
			continue
		}
		if !hasNoResult(c) {
			return 0
		}
		registered, allowed := startOf(c), firstUpdate
		if registered == 0 {
			return 0
		}
		if interval, _ := time.ParseDuration(c.Interval); interval > 0 {
			timeout, _ := time.ParseDuration(c.Timeout)
			allowed = min(interval, firstUpdate) + timeout + syncDelay
		}
		due := registered + allowed.Milliseconds()
		until = min(cmp.Or(until, due), due)
	}
	return until
}

// hasNoResult reports whether c is a service check that is waiting for its first result: an agent
// runs it, and it has not changed since it was registered.
func hasNoResult(c *health.Check) bool {
	run := c.Type == "ttl" || c.Type == "alias" || c.Type == "container" || (c.Type != "" && c.Interval != "")
	return run && c.ServiceID != "" && health.AwaitsResult(c.Status, c.Output) && c.ModifyIndex == c.CreateIndex
}

// At returns a copy of the report as of the time now. In the copy, instances whose first check
// result is not yet overdue count as starting instead of failing, and old removals are omitted. At
// does not modify r, so r can be cached for as long as the state stays the same.
func (r *Report) At(now int64) *Report {
	out := *r
	out.Causes, out.Starts = slices.Clone(r.Causes), nil
	out.Removed = slices.DeleteFunc(slices.Clone(r.Removed), func(gone Removal) bool { return !gone.Listed(now) })
	for _, s := range r.Starts {
		if now >= s.Due {
			continue
		}
		out.Totals.Failing -= s.Instances
		if s.Only {
			out.Totals.Down--
		}
		if s.Cause < len(out.Causes) {
			c := &out.Causes[s.Cause]
			c.Kind, c.Severity = starting, Planned
			c.Text = c.describe(false, "")
		}
	}
	return &out
}

// DownServices returns the names of the services that [Totals.Down] counts at the time now. It is
// cheaper than building a report. It does not walk the history, and applies no ACLs.
func DownServices(src Source, now int64) (names []string) {
	for i := range src.Summary.Services {
		s := &src.Summary.Services[i]
		if _, down := src.traffic(s); down && slices.ContainsFunc(src.entries(s.Name), func(e health.Entry) bool { return now >= StartingUntil(&e, src.History.StartOf) }) {
			names = append(names, s.Name)
		}
	}
	return names
}
