package check

import (
	"slices"
	"time"

	"github.com/muster-sd/muster/health"
)

// Finding is what the results of a check since some time show. Unlike its status, it does not rest on earlier results.
type Finding string

// The findings.
const (
	// Passed means that the latest results were successes, as many as success_before_passing requires.
	Passed Finding = "passed"
	// Warned is like Passed, but the latest result was a warning.
	Warned Finding = "warned"
	// Failed means that the latest result was a failure, even if failures_before_critical still hides it.
	Failed Finding = "failed"
	// Pending means that more results are needed.
	Pending Finding = "pending"
	// Unverifiable means that the check has no results of its own.
	Unverifiable Finding = "unverifiable"
)

// Findings holds the findings of the checks of a node or an instance.
type Findings struct {
	// Agent is one of the constants that begin with Agent.
	Agent string
	// Checks holds the findings by check ID.
	Checks map[string]Finding
	// Warnings is set by [Findings.SeparateWarnings].
	Warnings []string `json:",omitempty"`
}

// SeparateWarnings lists the IDs of the [Warned] checks in Warnings, and makes them [Passed], as clients of 0.8 expect.
func (f *Findings) SeparateWarnings() {
	for id, found := range f.Checks {
		if found == Warned {
			f.Checks[id], f.Warnings = Passed, append(f.Warnings, id)
		}
	}
	slices.Sort(f.Warnings)
}

// The outcomes of asking the agent that runs some checks.
const (
	AgentResponded   = "responded"
	AgentSilent      = "silent"
	AgentUnsupported = "unsupported"
	AgentNone        = "none"
)

// Recheck returns the finding of the runs that began, or the TTL updates that arrived, after since. Unless that is
// [Passed], it makes a check without side effects run after delay, but not within [MinInterval] of its last run.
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
	// successes counts the successful runs in a row, of which the earliest began at first. The latest run began at last.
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

// finding drops a streak that began too early, except for its last run. A concurrent caller with an
// earlier time is only delayed by that.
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
