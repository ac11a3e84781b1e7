package explain

import (
	"fmt"
	"strings"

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
