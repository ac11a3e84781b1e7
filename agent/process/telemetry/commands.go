package telemetry

import (
	"time"

	"github.com/muster-sd/muster/agent/state"
)

// Command records the duration of a write request that this agent received.
func (r *Registry) Command(cmd any, began time.Time) {
	if name, _ := state.CommandMetrics(cmd); name != "" {
		r.Took(name, began)
	}
}

// Applied records the time taken to apply a command to the state machine.
func (r *Registry) Applied(cmd any, began time.Time) {
	if _, name := state.CommandMetrics(cmd); name != "" {
		r.Took(name, began)
	}
}

// OfQuery returns the name of the timer for a query, or "" if it has none.
func OfQuery(q any) string { return state.QueryMetric(q) }
