package overview

import (
	"cmp"
	"slices"
	"time"

	"github.com/muster-sd/muster/health"
)

// Start counts the instances of a service that await their first check result.
type Start struct {
	Instances int `codec:"Instances"`
	// Due is when the first of these results is overdue.
	Due int64 `codec:"Due"`
	// Only is set if the service has no other instances.
	Only bool `codec:"Only"`
	// Cause is the position of their cause, which may be beyond the end of [Report.Causes].
	Cause int `codec:"Cause"`
}

// StartingUntil returns until when an instance counts as starting, or zero. That requires it to be critical only because
// its checks have no result yet. The deadline is needed because a failure without output does not change the catalog.
// startOf is as in [Source].
func StartingUntil(e *health.Entry, startOf func(*health.Check) int64) (until int64) {
	for _, c := range e.Checks {
		if c.Status != health.Critical {
			continue
		}
		if !hasNoResult(c) || startOf == nil {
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

// hasNoResult reports whether an agent runs a service's check, which is unchanged since its registration.
func hasNoResult(c *health.Check) bool {
	run := c.Type == "ttl" || c.Type == "alias" || c.Type == "container" || (c.Type != "" && c.Interval != "")
	return run && c.ServiceID != "" && health.AwaitsResult(c.Status, c.Output) && c.ModifyIndex == c.CreateIndex
}

// At returns the report as of a time: instances whose first result is not overdue are starting instead of failing, and old
// removals are omitted. It does not modify r, which is cached for as long as the state stays the same.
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
			c.Text = c.describe(false)
		}
	}
	return &out
}

// Down returns the number of [DownServices].
func Down(src Source, now int64) int { return len(DownServices(src, now)) }

// DownServices names the services of [Totals.Down] as of a time, without the cost of a report. It needs no History, and applies no ACLs.
func DownServices(src Source, now int64) (names []string) {
	for i := range src.Summary.Services {
		s := &src.Summary.Services[i]
		if _, down := src.traffic(s); down && slices.ContainsFunc(src.entries(s.Name), func(e health.Entry) bool { return now >= StartingUntil(&e, src.StartOf) }) {
			names = append(names, s.Name)
		}
	}
	return names
}
