package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/diagnose/remedy"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/internal/text/shell"
)

// advise sets the Action field, which tells the operator what to do, for each of the instance's
// checks that is not passing.
func advise(in *apitype.InstanceReasons) {
	for _, c := range in.Checks {
		if c.Status == string(health.Passing) {
			continue
		}
		var local *apitype.LocalCheckReasons
		if in.Local != nil {
			if i := slices.IndexFunc(in.Local.Checks, func(l *apitype.LocalCheckReasons) bool { return l.CheckID == c.CheckID }); i >= 0 {
				local = in.Local.Checks[i]
			}
		}
		c.Action = advice(in, c, local)
	}
}

// adviseReturning replaces the advice for a failing serfHealth check if the node's agent is alive
// again, but has not yet synced with the servers.
func (x *explanation) adviseReturning(in *apitype.InstanceReasons) {
	m := x.members[strings.ToLower(in.Node)]
	if m.Status != gossip.Alive || m.Tags[gossip.UnsyncedTag] == "" {
		return
	}
	for _, c := range in.Checks {
		if c.CheckID == health.SerfHealth && c.Status != string(health.Passing) {
			c.Action = fmt.Sprintf(`the agent on %s has restarted or reconnected, and its node returns after its first sync with the servers; if this persists, run "muster doctor" there`, in.Node)
		}
	}
}

// advice returns the remedy for a failing check, as a lowercase clause without a final period. It
// handles the cases in which the service itself is not at fault, such as a failed node or
// maintenance mode, and calls [remedy.Of] for all others. local is nil unless this agent runs the
// check.
func advice(in *apitype.InstanceReasons, c *apitype.CheckReasons, local *apitype.LocalCheckReasons) string {
	facts := factsOf(in, c, local)
	remove := fmt.Sprintf("remove it on %s with PUT /v1/agent/check/deregister/%s, or register the instance with ?replace-existing-checks", in.Node, c.CheckID)
	switch kind := overview.KindOf(c.CheckID); {
	case !facts.Status.Known():
		return "write the status as passing, warning or critical, in lowercase, with PUT /v1/catalog/register"
	case kind == overview.NodeFailed:
		return fmt.Sprintf("check that the host %s is running, and then its agent and its network; if it is permanently gone, run: muster force-leave %s", in.Node, shell.Operand(in.Node))
	case kind == overview.NodeMaintenance:
		return fmt.Sprintf("the node is in maintenance mode; to end it, run on %s: muster maint -disable", in.Node)
	case kind == overview.Maintenance:
		return fmt.Sprintf("the instance is in maintenance mode; to end it, run on %s: muster maint -disable -service=%s", facts.Node, shell.Quote(in.ServiceID))
	case c.DefinitionOnly:
		return "update the status with PUT /v1/catalog/register, or register the instance and its check with an agent instead"
	case local != nil && local.LeftBehind:
		return "an earlier registration left this check behind; " + remove
	case local == nil && in.Starting:
		return "wait for the first result of the check, because the instance is starting"
	case local != nil && local.Interval != "" && local.LastRun == nil && local.NextRun != nil:
		return "wait for the first run of the check"
	}
	text := remedy.Of(facts)
	text = strings.ToLower(text[:1]) + strings.TrimSuffix(text[1:], ".")
	// A TTL check that gets no updates, on an instance that has another passing check, may be left
	// over from an earlier registration. Only the instance's agent knows that for certain, and only
	// until it restarts, so mention it as a possibility.
	succeeded := slices.ContainsFunc(in.Checks, func(o *apitype.CheckReasons) bool { return o.Scope == c.Scope && o.Status == string(health.Passing) })
	if succeeded && c.Scope == "service" && (facts.Unreported || facts.HasExpired()) && facts.Output != check.RebootedOutput {
		text += ". If an earlier registration left this check behind, " + remove
	}
	return text
}

// factsOf combines what the catalog and this agent know about a check.
func factsOf(in *apitype.InstanceReasons, c *apitype.CheckReasons, local *apitype.LocalCheckReasons) *remedy.Check {
	facts := &remedy.Check{
		Node: in.Node, ID: c.CheckID, Type: c.Type, Output: c.Output, Interval: c.Interval, Timeout: c.Timeout,
		HasAgent: slices.ContainsFunc(in.Checks, func(o *apitype.CheckReasons) bool { return o.CheckID == health.SerfHealth }),
	}
	facts.Status = health.Status(c.Status)
	facts.HasPassed = hasPassed(in.Changes, c.CheckID)
	if c.Scope != "node" {
		facts.ServiceID = in.ServiceID
	}
	if in.Shared {
		facts.Node = cmp.Or(c.RunBy, "any member of "+in.Node)
	}
	if local != nil {
		facts.Type, facts.Output = cmp.Or(local.Kind, c.Type), cmp.Or(local.Output, c.Output)
		facts.Interval, facts.Timeout = local.Interval, local.Timeout
		facts.TTL, _ = time.ParseDuration(local.TTL) // zero unless this is a TTL check
		facts.HasRun = local.LastRun != nil
		facts.Unreported = facts.TTL > 0 && local.LastRun == nil
		facts.AliasNode, facts.AliasService = local.AliasNode, local.AliasService
	}
	return facts
}

// hasPassed reports whether the changes show that a check has passed at some time. A check that was
// merely registered with the initial status "passing" does not count.
func hasPassed(changes []*apitype.ChangeReasons, checkID string) (passed bool) {
	for _, change := range changes {
		if change.CheckID != checkID {
			continue
		}
		for _, status := range change.Fields {
			// A run of the check would have produced an output. Without one, "passing" is only the
			// initial status from the registration.
			if status.After == string(health.Passing) && change.Output == "" {
				return false
			}
			passed = passed || status.Before == string(health.Passing)
		}
	}
	return passed
}
