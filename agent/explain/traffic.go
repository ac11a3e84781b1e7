package explain

import (
	"fmt"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/health"
)

// trafficReasons describes the effect of the traffic policy on an instance, or returns nil. percentages is set
// if some rule gives instances a percentage.
func trafficReasons(e *health.Entry, percentages bool) *api.TrafficReasons {
	var effects []string
	switch _, available := e.Weight(false); {
	case e.Drained():
		effects = append(effects, "the traffic policy gives it weight 0")
	case !available: // its checks decide, and the policy gives it nothing
	case e.Group != 0:
		effects = append(effects, fmt.Sprintf("the traffic policy gives the instances of its rule %v%% together", float64(e.GroupShare)/100))
	case e.Reweighted && percentages:
		effects = append(effects, "it shares the traffic that the policy's percentages do not assign")
	case e.Reweighted:
		effects = append(effects, fmt.Sprintf("the traffic policy sets its weight to %d", e.Service.Weights.Passing))
	}
	if e.FailOpen {
		effects = append(effects, "the service is failing open, because fewer than MinHealthyPercent of its instances are healthy")
	}
	if effects == nil {
		return nil
	}
	return &api.TrafficReasons{Drained: e.Drained(), FailOpen: e.FailOpen, Text: strings.Join(effects, "; ")}
}

// drainReasons adds the drains of an instance to its explanation.
func drainReasons(out *api.InstanceReasons, r *state.Reason) {
	if len(r.Drains) == 0 {
		return
	}
	var causes []string
	for _, d := range r.Drains {
		cause := "it is drained"
		if d.Target.ServiceID == "" {
			cause = "its node is drained"
		}
		out.Drains, causes = append(out.Drains, api.DescribeDrain(d)), append(causes, cause)
	}
	if r.PolicyDrains {
		causes = append(causes, "the traffic policy gives it weight 0 too")
	}
	out.Traffic = &api.TrafficReasons{Drained: true, Text: strings.Join(causes, "; ")}
}

// drainedText explains an entry that is drained.
func drainedText(e *health.Entry) string {
	if e.HasDrain() || !slices.ContainsFunc(e.Checks, func(c *health.Check) bool { return c.Type == health.TypeDrain }) {
		return `it is drained; "muster why" shows the cause`
	}
	return trafficReasons(e, false).Text
}

// distribute computes the shares of a service's instances for this agent's callers.
func (x *explanation) distribute(instances []state.Reason) {
	entries := make([]health.Entry, len(instances))
	for i := range instances {
		entries[i] = *entryOf(&instances[i])
		x.percentages = x.percentages || entries[i].Group != 0
	}
	caller := health.Caller{OnlyPassing: x.onlyPassing}
	if !x.remote {
		caller.Zone = x.Zone
	}
	x.distribution, x.shares = health.Distribute(entries, caller), map[instance]health.Share{}
	for e, share := range x.distribution.ByEntry() {
		x.shares[nameOf(e)] = share
	}
}

// standbyText explains why an available instance gets no traffic, or returns "".
func standbyText(s health.Share) string {
	switch {
	case s.Reason == health.OtherZone:
		return fmt.Sprintf("zone preference sends none of this agent's calls to its zone %s", s.Entry.Zone())
	case s.Reason == health.NoRemainder:
		return "the percentages of other instances add up to 100"
	case s.Reason == health.LastResort && s.Fraction == 0:
		return "its weight is 0, so it is a last resort"
	}
	return ""
}
