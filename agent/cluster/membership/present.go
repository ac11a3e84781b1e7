package membership

import (
	"context"
	"slices"
	"time"

	"github.com/muster-sd/muster/catalog"
)

// expectFor is how long after this agent finds the servers the catalog may still lack its
// instances. In large clusters, agents wait several seconds before they register their instances.
const expectFor = 10 * time.Second

// joined records when this agent last found a live server after having none. It also holds the
// agent's registered services, which the catalog may lack shortly after that time.
type joined struct {
	registry Registry
	at       time.Time
}

// Leave marks this agent as leaving, and then calls [gossip.Pool.Leave].
func (m *Members) Leave(ctx context.Context) error {
	m.leaving.Store(true) // set before other members can learn of the leave
	return m.Pool.Leave(ctx)
}

// Leaving reports whether this agent is leaving the pool, or has left it.
func (m *Members) Leaving() bool { return m.leaving.Load() }

// Expects reports whether the catalog may still lack this agent's instances of a service. That is
// the case if the agent has such instances, and found the servers only a few seconds ago.
func (m *Members) Expects(service string) bool {
	j := m.joined.Load()
	return j != nil && time.Since(j.at) < expectFor &&
		slices.ContainsFunc(j.registry.Services(), func(s *catalog.Service) bool { return catalog.SameName(s.Name, service) })
}
