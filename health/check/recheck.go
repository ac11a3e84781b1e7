package check

import (
	"slices"
	"time"

	"github.com/muster-sd/muster/health"
)

// Finding summarizes the results that a check has had after a given time; see [Runner.Recheck].
// Unlike the check's status, it does not depend on any earlier result.
type Finding string

// The possible values of a [Finding].
const (
	// Passed means that the latest results were successes, as many as success_before_passing requires.
	Passed Finding = "passed"
	// Warned is like Passed, but the latest result was a warning.
	Warned Finding = "warned"
	// Failed means that the latest result was a failure, even if the check is not critical yet
	// because of failures_before_critical.
	Failed Finding = "failed"
	// Pending means that more results are needed.
	Pending Finding = "pending"
	// Unverifiable means that the check has no results of its own, such as a maintenance check.
	Unverifiable Finding = "unverifiable"
)

// Findings holds the findings of the checks of a node or an instance.
type Findings struct {
	// Agent says whether the agent that runs the checks could be asked. It is [AgentResponded],
	// [AgentSilent], [AgentUnsupported] or [AgentNone].
	Agent string
	// Checks holds the findings by check ID.
	Checks map[string]Finding
	// Warnings lists the IDs of the checks that ended with a warning. It is set by
	// [Findings.SeparateWarnings].
	Warnings []string `json:",omitempty"`
}

// SeparateWarnings converts the findings to the form that the HTTP API returns. It changes each
// [Warned] finding to [Passed], and lists the IDs of those checks in Warnings.
func (f *Findings) SeparateWarnings() {
	for id, found := range f.Checks {
		if found == Warned {
			f.Checks[id], f.Warnings = Passed, append(f.Warnings, id)
		}
	}
	slices.Sort(f.Warnings)
}

// The values of [Findings].Agent. They say that the agent which runs the checks has responded, has
// not responded, or does not support the request, or that the node has no agent.
const (
	AgentResponded   = "responded"
	AgentSilent      = "silent"
	AgentUnsupported = "unsupported"
	AgentNone        = "none"
)

// Recheck returns the [Finding] of the runs that began, or the TTL updates that arrived, after
// since.
//
// Unless the finding is [Passed], it also schedules an early run after delay, but no sooner than
// [MinInterval] after the last run. Script and Docker checks are not run early, because they can
// have side effects.
func (r *Runner) Recheck(since time.Time, delay time.Duration) Finding {
	switch {
	case r.poll != nil:
		return r.poll.recheck(since, delay)
	case r.ttl != nil:
		return r.ttl.finding(since)
	}
	return Unverifiable
}

// streak describes the latest runs of a check.
type streak struct {
	// successes is the number of consecutive successful runs. first is when the earliest of those
	// runs began, and last is when the latest run began.
	successes   int
	first, last time.Time
	// warned is set if the latest run ended with a warning.
	warned bool
}

func (s *streak) add(began time.Time, status health.Status) {
	s.last, s.warned = began, status == health.Warning
	if status == health.Critical {
		s.successes = 0
		return
	}
	s.successes++
	if s.successes == 1 {
		s.first = began
	}
}

// finding returns the [Finding] of the runs that began after since. needed is the number of
// consecutive successes that the check requires.
//
// If the streak began before since, finding shortens it to its last run. That also affects a
// concurrent caller with an earlier since, but only makes that caller wait for more runs.
func (s *streak) finding(since time.Time, needed int) Finding {
	switch {
	case !s.last.After(since):
		return Pending
	case s.successes == 0:
		return Failed
	case !s.first.After(since):
		s.successes, s.first = 1, s.last
	}
	if s.successes < needed {
		return Pending
	}
	if s.warned {
		return Warned
	}
	return Passed
}

func (p *poller) recheck(since time.Time, delay time.Duration) Finding {
	p.mu.Lock()
	defer p.mu.Unlock()
	found := p.streak.finding(since, p.thresholds.beforePassing)
	if found != Passed && p.mayRetry {
		p.runWithin(max(delay, time.Until(p.last.Add(MinInterval))))
	}
	return found
}

func (t *ttl) finding(since time.Time) Finding {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case !t.updated.After(since):
		return Pending
	case t.status == health.Critical || t.expires.IsZero():
		return Failed
	case t.status == health.Warning:
		return Warned
	}
	return Passed
}
