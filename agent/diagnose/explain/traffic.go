package explain

import (
	"fmt"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/health"
)

// trafficReasons describes how the service's traffic policy affects an instance, or returns nil if
// it has no effect. percentages says whether any rule of the policy assigns a percentage of the
// traffic.
func trafficReasons(e *health.Entry, percentages bool) *apitype.TrafficReasons {
	var effects []string
	switch _, available := e.Weight(false); {
	case e.Drained():
		effects = append(effects, "the traffic policy gives it weight 0")
	case !available: // its checks exclude it, whatever the policy says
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
	return &apitype.TrafficReasons{Drained: e.Drained(), FailOpen: e.FailOpen, Text: strings.Join(effects, "; ")}
}

// drainReasons adds the drains of an instance to its explanation.
func drainReasons(out *apitype.InstanceReasons, r *state.Reason) {
	if len(r.Drains) == 0 {
		return
	}
	var causes []string
	for _, d := range r.Drains {
		cause := "it is drained"
		if d.Target.ServiceID == "" {
			cause = "its node is drained"
		}
		out.Drains, causes = append(out.Drains, apitype.DescribeDrain(d)), append(causes, cause)
	}
	if r.PolicyDrains {
		causes = append(causes, "the traffic policy gives it weight 0 too")
	}
	out.Traffic = &apitype.TrafficReasons{Drained: true, Text: strings.Join(causes, "; ")}
}

// drainedText returns the reason to show for an instance that a drain or a traffic policy has taken
// out of service.
func drainedText(e *health.Entry) string {
	if e.HasDrain() || !slices.ContainsFunc(e.Checks, func(c *health.Check) bool { return c.Type == health.TypeDrain }) {
		return `it is drained; "muster why" shows the cause`
	}
	return trafficReasons(e, false).Text
}

// distribute computes the share of traffic that each instance gets from this agent's clients, and
// stores the result in x.
func (x *explanation) distribute(instances []state.Reason) {
	entries := make([]health.Entry, len(instances))
	for i := range instances {
		entries[i] = *entryOf(&instances[i])
		x.percentages = x.percentages || entries[i].Group != 0
	}
	caller := health.Caller{Host: x.Host, OnlyPassing: x.onlyPassing}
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
