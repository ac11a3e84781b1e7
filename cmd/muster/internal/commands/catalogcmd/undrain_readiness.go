package catalogcmd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

const (
	// assumedFailures is the value that is assumed for a check's failures_before_critical. Only the
	// agent that runs the check knows the real value.
	assumedFailures = 3
	// syncMargin is the time allowed for a check's new status to reach the catalog.
	syncMargin = time.Second
)

// catalogCheck is a check as the health endpoints return it. It is used instead of
// [api.HealthCheck], which lacks the Interval and Timeout fields.
type catalogCheck struct{ CheckID, ServiceID, Status, Output, Type, Interval, Timeout string }

// failsWithin estimates how long it can take after an application fails until the catalog shows
// this check as critical. It returns zero if the check has no interval.
func (c *catalogCheck) failsWithin() time.Duration {
	interval, _ := time.ParseDuration(c.Interval) // the agent sends "" for zero, which parses as zero too
	timeout, _ := time.ParseDuration(c.Timeout)
	if interval <= 0 {
		return 0
	}
	if c.Type == check.Script || c.Type == check.Docker || c.Type == check.OSService {
		timeout = cmp.Or(timeout, check.DefaultCommandTimeout)
	}
	return assumedFailures*(max(interval, check.MinInterval)+cmp.Or(timeout, check.DefaultTimeout)) + syncMargin
}

// readiness holds what one poll of "muster undrain -wait" has found about the target, which is the
// node or instance to undrain. Its methods decide whether the target is ready for traffic, and do
// no I/O.
type readiness struct {
	// instance is the ID of the target instance, or empty if the target is a node. instances holds
	// the IDs of all instances that the target includes.
	instance     string
	instances    []string
	registered   bool
	checks       []catalogCheck
	agentResults *client.DrainChecks
	// seen holds the time when each check was first seen, by check ID. All polls of one wait share
	// this map.
	seen map[string]time.Time
	// before holds the checks as they were when the drain began. It is nil if they are unknown.
	before []catalogCheck
}

// judge decides whether the target is ready for traffic. If it is not, obstacle is the reason. If
// it is, obstacle is "", and warnings lists what could not be verified.
func (r *readiness) judge(now time.Time) (obstacle string, warnings []string) {
	if !r.registered {
		clear(r.seen)
		return "it is not in the catalog, or the token may not read it", nil
	}
	for _, c := range r.checks {
		r.seen[c.CheckID] = cmp.Or(r.seen[c.CheckID], now)
	}
	if obstacle = cmp.Or(r.reportedObstacle(), r.newWarning()); obstacle != "" {
		return obstacle, nil
	}
	verified, outwaited := map[string]bool{}, false
	for _, c := range r.checks {
		switch found, within := check.Finding(r.agentResults.Checks[c.CheckID]), c.failsWithin(); {
		case r.instance != "" && c.ServiceID == "":
			// This is a node check, and the target is a single instance. Restarting an instance
			// does not affect node checks, so the check needs no new result.
		case found == check.Passed:
			verified[c.ServiceID] = true
		case r.agentResults.Agent == check.AgentResponded:
			if found == "" && check.Supported(c.Type) {
				return fmt.Sprintf("no agent reports that it runs check %q", c.CheckID), nil
			}
		case now.Sub(r.seen[c.CheckID]) < within:
			return fmt.Sprintf("its agent cannot be asked for new results, and check %q can take %v to show a failure", c.CheckID, within), nil
		case within > 0:
			verified[c.ServiceID], outwaited = true, true
		}
	}
	return "", r.warnings(verified, outwaited)
}

// reportedObstacle returns the first reason in the catalog or in the agent's response why the
// target is not ready, or "". It also examines checks that only the agent reports, because the
// catalog may not have them yet.
func (r *readiness) reportedObstacle() string {
	for _, c := range r.checks {
		if c.Status == api.HealthCritical && c.Type != health.TypeDrain {
			if c.Output != "" {
				return fmt.Sprintf("check %q is critical: %s", c.CheckID, cli.Printable(excerpt(c.Output, shownOutput)))
			}
			return fmt.Sprintf("check %q is critical", c.CheckID)
		}
	}
	if r.agentResults.Agent == check.AgentSilent {
		return "its agent does not respond"
	}
	for _, id := range slices.Sorted(maps.Keys(r.agentResults.Checks)) {
		switch check.Finding(r.agentResults.Checks[id]) {
		case check.Passed, check.Unverifiable:
		case check.Failed:
			return fmt.Sprintf("the latest result of check %q is a failure", id)
		default:
			return fmt.Sprintf("check %q has not passed since this command began", id)
		}
	}
	return ""
}

// newWarning describes a check of the target that has the status warning, but did not have it
// before the drain. It returns "" if there is none. Such a warning is an obstacle for two reasons.
// It excludes the target from queries for passing instances, and many scripts report a failure with
// the exit code that means a warning.
func (r *readiness) newWarning() string {
	for _, c := range r.warningChecks() {
		warned := slices.ContainsFunc(r.before, func(old catalogCheck) bool { return old.CheckID == c.CheckID && old.Status != api.HealthPassing })
		if r.before != nil && !warned {
			return fmt.Sprintf("check %q has %s that it did not have before the drain", c.CheckID, c.warningText())
		}
	}
	return ""
}

// warningChecks returns the target's checks that have a warning or an unknown status.
func (r *readiness) warningChecks() (checks []catalogCheck) {
	for _, c := range r.checks {
		warns := c.Status == api.HealthWarning || !health.Status(c.Status).Known() || slices.Contains(r.agentResults.Warnings, c.CheckID)
		if warns && (r.instance == "" || c.ServiceID != "") {
			checks = append(checks, c)
		}
	}
	return checks
}

// warningText names the state of a check that [readiness.warningChecks] has returned.
func (c *catalogCheck) warningText() string {
	if health.Status(c.Status).Known() {
		return "a warning"
	}
	return fmt.Sprintf("an unknown status (%.64q)", c.Status)
}

func (r *readiness) warnings(verified map[string]bool, outwaited bool) (warnings []string) {
	if r.before == nil {
		for _, c := range r.warningChecks() {
			warnings = append(warnings, fmt.Sprintf("check %q has %s, which was accepted because its status before the drain is unknown", c.CheckID, c.warningText()))
		}
	}
	if outwaited {
		warnings = append(warnings, fmt.Sprintf(
			"the agent cannot be asked for new results; the wait assumed that failures_before_critical is at most %d", assumedFailures))
	}
	var unverified []string
	for _, id := range r.instances {
		if !verified[id] {
			unverified = append(unverified, strconv.Quote(id))
		}
	}
	if len(unverified) > 0 {
		warnings = append(warnings, "no check can tell whether these instances are ready now: "+firstNames(unverified))
	}
	return warnings
}
