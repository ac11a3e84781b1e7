package membership

import (
	"context"
	"slices"
	"time"

	"github.com/muster-sd/muster/catalog"
)

// expectFor is how long after this agent met servers the catalog may lack its instances. In
// large clusters agents wait for some seconds before they write them.
const expectFor = 10 * time.Second

// joined is when this agent met servers after it had none, and what is registered at it.
type joined struct {
	registry Registry
	at       time.Time
}

// Leave leaves the pool, see [gossip.Pool.Leave].
func (m *Members) Leave(ctx context.Context) error {
	m.leaving.Store(true) // before the others can know
	return m.Pool.Leave(ctx)
}

// Leaving reports whether this agent leaves the pool, or has left it.
func (m *Members) Leaving() bool { return m.leaving.Load() }

// Expects reports whether this agent has instances of a service, and met servers so lately that
// the catalog may not have them yet.
func (m *Members) Expects(service string) bool {
	j := m.joined.Load()
	return j != nil && time.Since(j.at) < expectFor &&
		slices.ContainsFunc(j.registry.Services(), func(s *catalog.Service) bool { return catalog.SameName(s.Name, service) })
}
