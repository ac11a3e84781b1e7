package agent

import (
	"github.com/muster-sd/muster/agent/memory"
	"github.com/muster-sd/muster/agent/replica"
)

// openBudget creates the budget that all front ends share.
func (p *process) openBudget() {
	p.memory = &memory.Detector{Configured: p.config.MemoryBytes}
	p.budget = memory.NewBudget(func() int64 { return p.memory.Limit().InFlight() })
}

// addMemoryGauges adds the memory limit and its use. local is nil on a client agent.
func addMemoryGauges(to map[string]float64, p *process, local *replica.Store) {
	u := p.budget.Usage()
	to["muster.memory.in_flight_bytes"], to["muster.memory.in_flight_limit_bytes"] = float64(u.Bytes), float64(u.Capacity)
	to["muster.memory.refused"], to["muster.memory.aborted"] = float64(u.Refused), float64(u.Aborted)
	if limit := p.memory.Limit(); limit != memory.None {
		to["muster.memory.limit_bytes"] = float64(limit.Bytes)
	}
	if local != nil {
		to["muster.memory.data_bytes"], to["muster.memory.data_limit_bytes"] = float64(local.Machine.View().Bytes()), float64(local.Ceiling())
	}
}
