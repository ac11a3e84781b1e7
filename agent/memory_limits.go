package agent

import (
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/limit/memory"
)

// openBudget creates the memory budget that all front ends share for their requests, and the memory
// pool that all caches share.
func (p *process) openBudget() {
	p.memory = &memory.Detector{Configured: p.config.MemoryBytes}
	p.budget = memory.NewAgentBudget(p.memory.Limit)
	p.caches = cache.NewPool(
		func() int64 { return p.memory.Limit().Caches(p.config.Server) / int64(p.hooks.shrink()) },
		func() bool { return p.hooks.liveHeap() > p.memory.Limit().Crowded() })
}

// addMemoryGauges adds gauges for the memory limit and the memory in use to the map to. local is
// nil on a client agent.
func addMemoryGauges(to map[string]float64, p *process, local *replica.Store) {
	u, clients := p.budget.Usage(), p.budget.Clients().Usage()
	to["muster.memory.client_bytes"], to["muster.memory.client_limit_bytes"] = float64(clients.Bytes), float64(clients.Capacity)
	to["muster.memory.in_flight_bytes"], to["muster.memory.in_flight_limit_bytes"] = float64(u.Bytes), float64(u.Capacity)
	to["muster.memory.refused"], to["muster.memory.aborted"] = float64(u.Refused+clients.Refused), float64(u.Aborted)
	to["muster.memory.cache_bytes"] = float64(p.caches.Bytes())
	if limit := p.memory.Limit(); limit != memory.None {
		to["muster.memory.limit_bytes"], to["muster.memory.cache_limit_bytes"] = float64(limit.Bytes), float64(p.caches.Capacity())
	}
	if local != nil {
		to["muster.memory.data_bytes"], to["muster.memory.data_limit_bytes"] = float64(local.Machine.View().Bytes()), float64(local.Ceiling())
	}
}

// addRegistrationGauges adds gauges for the memory that the agent's own services and checks use. It
// must be called after [addMemoryGauges], whose gauges it reads and updates.
func addRegistrationGauges(to map[string]float64, registry *local.Registry) {
	u, _ := registry.MemoryUsage()
	to["muster.memory.registration_bytes"] = float64(u.Bytes)
	to["muster.memory.refused"] += float64(u.Refused)
	if _, limited := to["muster.memory.limit_bytes"]; limited {
		to["muster.memory.registration_limit_bytes"] = float64(u.Capacity)
	}
}
