package check

import (
	"cmp"

	"github.com/muster-sd/muster/health"
)

// thresholds suppresses a check's results until enough successes or failures have occurred in a
// row. Both counters start at their limits, so that the first result always applies.
type thresholds struct {
	successes, failures int

	beforePassing  int
	beforeWarning  int
	beforeCritical int
}

// newThresholds returns the thresholds of a check that has not run yet.
func newThresholds(d *Definition) thresholds {
	return thresholds{
		successes:      d.SuccessBeforePassing,
		failures:       d.FailuresBeforeCritical,
		beforePassing:  d.SuccessBeforePassing,
		beforeWarning:  cmp.Or(d.FailuresBeforeWarning, d.FailuresBeforeCritical),
		beforeCritical: d.FailuresBeforeCritical,
	}
}

// resume returns the thresholds for a check that already has the given status from earlier runs, so
// that its first result must pass the thresholds too. For an empty status, it returns c unchanged.
func (c thresholds) resume(status health.Status) thresholds {
	switch {
	case status == health.Critical:
		c.successes = 0
	case status == health.Warning && c.beforeWarning < c.beforeCritical:
		c.successes, c.failures = 0, c.beforeWarning
	case status != "":
		c.failures = 0
	}
	return c
}

// hasRecovered reports whether there have been enough successes in a row to publish one.
func (c *thresholds) hasRecovered() bool { return c.successes >= c.beforePassing }

// forceCritical records a failure that has made the check critical regardless of the thresholds.
// The check then recovers like any other critical check.
func (c *thresholds) forceCritical() { c.successes, c.failures = 0, c.beforeCritical }

// count records the status of a run. It returns the status to publish, and whether the thresholds
// allow publishing it. A warning counts as a success.
func (c *thresholds) count(status health.Status) (health.Status, bool) {
	if status != health.Critical {
		c.successes++
		// A critical check keeps its count of failures until it has recovered. Otherwise its next
		// failure would count as the first one, and could improve the status to warning.
		if c.hasRecovered() || c.failures < c.beforeCritical {
			c.failures = 0
		}
		return status, c.hasRecovered()
	}
	c.failures++
	c.successes = 0
	if c.failures >= c.beforeCritical {
		return health.Critical, true
	}
	return health.Warning, c.failures >= c.beforeWarning
}
