package simulator

// This file compares every committed state with the actual condition of the applications that
// operations_test.go simulates.

import (
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/health"
)

const (
	// writeTime is how long an agent's write can take, and electionTime how long writes can wait after a server has started.
	writeTime    = 500 * time.Millisecond
	electionTime = 10 * time.Second
	// settleTime is how long the catalog may be wrong after a change. It covers three runs of a
	// check that time out.
	settleTime = 30 * time.Second
)

type attributes struct {
	port, weight int
	tag          string
}

// condition is the actual state of an application. offered is set if the application is registered
// and not in maintenance. down is set if its agent is partitioned, or has stopped for longer than a
// restart.
type condition struct {
	attributes
	offered, works, down bool
}

func (c condition) isHealthy() bool { return c.offered && c.works && !c.down }

// truth records the actual condition of an application, from the time in the field since until the
// application's next such record.
type truth struct {
	condition
	since time.Time
}

type interval struct{ began, ended time.Time }

// outage is the time between two processes of an agent.
type outage struct {
	interval
	rebooted, long bool
}

// listing is what a committed state says about an instance.
type listing struct {
	attributes
	available bool
	failed    bool // its own check is critical
	nodeGone  bool // its node has left or failed
	// returning is set if the agent has registered the instance again after its node had left, but the
	// leader has not yet marked the node as alive. Nothing then keeps the instance out of discovery.
	returning bool
}

func listingOf(s step, node, id string) (l listing) {
	alive := s.Health.Check(node, health.SerfHealth)
	l.nodeGone = alive == nil || alive.Status == health.Critical
	hasFailed := func(c *health.Check) bool { return c.Name == ownCheck && c.Status == health.Critical }
	answer, _ := s.Query(&health.ServiceQuery{Service: "web"}, nil) // cannot fail, because the query is valid
	for _, e := range answer.Value.([]health.Entry) {
		if e.Node.Name == node && e.Service.ID == id {
			l.attributes = attributes{e.Service.Port, e.Service.Weights.Passing, strings.Join(e.Service.Tags, ",")}
			_, l.available = e.Weight(false)
			l.failed, l.returning = slices.ContainsFunc(e.Checks, hasFailed), alive == nil
		}
	}
	return l
}

// during returns the conditions of an application in a period.
func (a *app) during(from, to time.Time) (conditions []condition) {
	for i, t := range a.truths {
		if !t.since.After(to) && (i+1 == len(a.truths) || !a.truths[i+1].since.Before(from)) {
			conditions = append(conditions, t.condition)
		}
	}
	return conditions
}

// sentAfter returns the earliest time at which an agent can have sent a write that was committed at the given time.
func (s *site) sentAfter(committed time.Time) time.Time {
	for _, o := range s.hosts {
		for _, out := range o.outages {
			if o.isServer() && !committed.Before(out.began) && committed.Before(out.ended.Add(electionTime)) {
				return out.began.Add(-writeTime)
			}
		}
	}
	return committed.Add(-writeTime)
}

func (s *site) judge() {
	returns := 0
	for _, o := range s.hosts {
		o.mu.Lock()
		for _, a := range o.apps {
			returns += o.judge(a, s.reference.since(0))
		}
		o.mu.Unlock()
	}
	if s.trace.add("instances entered discovery %d times", returns); returns == 0 {
		s.fail("no instance was ever available")
	}
}

// judge checks an instance in every committed state. It fails the history if outdated data made the
// instance available, if the instance was dropped while healthy, or if it was listed wrongly for
// too long. It returns how often the instance became available.
func (o *appHost) judge(a *app, steps []step) (returns int) {
	var before listing
	var failedAt, goneAt time.Time // when its check and its node last failed
	for i, s := range steps {
		now, sent, until := listingOf(s, o.name, a.id), o.site.sentAfter(s.at), time.Now()
		if i+1 < len(steps) {
			until = steps[i+1].at
		}
		cut, isCut := o.cutAt(s.at)
		rejoins := isCut && !s.at.Before(cut.ended)
		if rejoins && (!before.nodeGone || before.returning) && cut.began.Before(sent) {
			sent = o.site.sentAfter(cut.began) // the cut has delayed the write
		}
		if now.failed && !before.failed {
			failedAt = sent.Add(-probeTimeout)
		}
		if now.nodeGone && !before.nodeGone && !isCut {
			goneAt = s.at
		}
		isOffered := func(c condition) bool {
			return c.offered && c.port == now.port && c.tag == now.tag && (c.weight == now.weight || rejoins)
		}
		isUnhealthy := func(c condition) bool { return !c.isHealthy() }
		validFrom := later(failedAt, o.resultsEnded(a, goneAt, s.at))
		if rejoins && before.nodeGone {
			validFrom = later(validFrom, o.noticedUntil(a, cut.ended))
		}
		isValid := func(pass time.Time) bool { return !pass.Before(validFrom) && !pass.After(s.at) }
		finding := ""
		switch returned := now.available && !before.available; {
		case returned && !slices.ContainsFunc(a.passes, isValid):
			finding = "revived by an old result"
		case now.available && (returned || now.attributes != before.attributes) && !slices.ContainsFunc(a.during(sent, s.at), isOffered):
			finding = "revived with an old registration"
		case before.available && !now.available && !slices.ContainsFunc(a.during(sent.Add(-2*probeTimeout), s.at), isUnhealthy):
			finding = "dropped"
		case o.isLate(a, now, until):
			finding = "wrong for too long"
		case returned:
			returns++
		}
		if finding != "" {
			o.h.fail("%s on %s is %s at %v (index %d): %+v follows %+v", a.id, o.name, finding, s.at.Sub(o.h.trace.began), s.Index, now, before)
		}
		before = now
	}
	return returns
}

// cutAt returns the outage of the host's link that is in progress at the time now or has just
// ended, if there is one. After such an outage, a change that removes no instance, such as a new
// weight, may reach the catalog later than the node's return.
func (o *appHost) cutAt(now time.Time) (interval, bool) {
	for _, cut := range o.cuts {
		if !now.Before(cut.began) && now.Before(cut.ended.Add(catchUpTime)) {
			return cut, true
		}
	}
	return interval{}, false
}

// noticedUntil returns the latest time of a failure of the application that its agent must have
// detected by now. Some checks start their count again when the agent restarts, so a restart extends
// the time by the outage and by the count before it.
func (o *appHost) noticedUntil(a *app, now time.Time) time.Time {
	until := now.Add(-a.noticeTime())
	for _, out := range slices.Backward(o.outages) {
		if a.countsAgainAfterRestart() && out.ended.After(until) && out.ended.Before(now) {
			until = out.began.Add(-a.noticeTime())
		}
	}
	return until
}

// countsAgainAfterRestart reports whether a restart of the agent delays the detection of a failure.
// That is true of a check with a failure threshold. It is also true of a TTL check that was
// registered over HTTP, which gets a new TTL in case the stopped agent has missed a report.
func (a *app) countsAgainAfterRestart() bool {
	return a.hasFailureThreshold() || a.kind == "ttl" && !a.fromFile
}

func (a *app) hasFailureThreshold() bool {
	return strings.Contains(a.thresholds, "failures_before_critical")
}

// noticeTime returns the longest time from an application's last successful check until its agent
// has detected and announced a failure.
func (a *app) noticeTime() time.Duration {
	const run = 4*time.Second + probeTimeout
	if a.hasFailureThreshold() {
		return 3*run + time.Second
	}
	return run + time.Second
}

// resultsEnded returns the time of the agent's last restart before now at which it had to discard
// the application's saved check results.
func (o *appHost) resultsEnded(a *app, nodeGone, now time.Time) (start time.Time) {
	for _, out := range o.outages {
		noticed := !nodeGone.Before(out.began) && nodeGone.Before(out.ended.Add(electionTime))
		if out.ended.Before(now) && (out.rebooted || a.kind != "ttl" && (out.long || noticed)) {
			start = out.ended
		}
	}
	return start
}

// isLate reports whether the catalog was out of date for too long. That is the case if listing l,
// which lasted until the given time, contradicts a condition that the application had been in for
// long enough.
func (o *appHost) isLate(a *app, l listing, until time.Time) bool {
	from := o.site.sentAfter(until).Add(-settleTime)
	conditions := a.during(from, until)
	restarted := slices.ContainsFunc(o.outages, func(out outage) bool { return out.began.Before(until) && out.ended.After(from) })
	wasCut := slices.ContainsFunc(o.cuts, func(cut interval) bool { return cut.began.Before(until) && cut.ended.After(from) })
	if len(conditions) != 1 || wasCut || restarted || from.Before(a.truths[0].since) {
		return false
	}
	return l.available != conditions[0].isHealthy() || l.available && l.attributes != conditions[0].attributes
}
