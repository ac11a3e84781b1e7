package explain

import (
	"fmt"
	"strings"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/health"
)

// trafficReasons describes the effect of the traffic policy on an instance, or returns nil.
func trafficReasons(e *health.Entry) *api.TrafficReasons {
	var effects []string
	switch {
	case e.Drained():
		effects = append(effects, "the traffic policy drains it")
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

// zoneText describes the effect of zone preference on this agent's callers, or returns "".
func (x *explanation) zoneText(instances []state.Reason) string {
	var available []health.Candidate
	for i := range instances {
		e := entryOf(&instances[i])
		if weight, ok := e.Weight(x.onlyPassing); ok && e.MaxOverloadPercent > 0 {
			available = append(available, health.Candidate{Entry: e, Weight: weight})
		}
	}
	switch split := health.PreferZone(available, x.Zone); {
	case len(available) == 0:
		return ""
	case x.Zone == "":
		return "Zone preference is off: this agent has no locality.zone"
	case split.Unzoned != nil:
		return fmt.Sprintf("Zone preference is off: %s on %s has no zone", split.Unzoned.Service.ID, split.Unzoned.Node.Name)
	case split.Kept == 0:
		return fmt.Sprintf("Zone preference is off: zone %s has no available instance", x.Zone)
	default:
		return fmt.Sprintf("Zone %s keeps %.3g%% of this agent's calls", x.Zone, 100*split.Kept)
	}
}
