package local

import (
	"context"
	"net"
	"net/netip"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/registration"
	"github.com/muster-sd/muster/internal/mvcc"
)

// RemoveAbandoned removes the stopped instance whose address and port the instance next has just
// registered; see [registration.Abandoned]. It removes only an instance that a client has registered,
// and only if authorize returns nil for its service name. Failures are logged.
func (r *Registry) RemoveAbandoned(ctx context.Context, o mvcc.WriteOptions, next *catalog.Service, authorize func(service string) error) {
	at := registration.Endpoint(next)
	if !at.IsValid() {
		return
	}
	if old := registration.Abandoned(next, r.occupants(next, at), net.InterfaceAddrs); old != nil {
		err := authorize(old.Name)
		if err == nil {
			err = r.commit(ctx, o.Origin, func(p *plan) error {
				// The instance may have registered again in the meantime.
				if p.service(old.ID) == nil || !r.table.hasLostPort(old.ID, at) {
					return health.UnknownService(old.ID)
				}
				return p.releaseService(old.ID)
			})
		}
		registration.LogAbandoned(r.cfg.Logger, old, next, err)
	}
}

// occupants returns the other instances that have the address and port of next, which is at.
func (r *Registry) occupants(next *catalog.Service, at netip.AddrPort) (found []registration.Occupant) {
	r.switching.RLock()
	defer r.switching.RUnlock()
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	for id, s := range r.services {
		if s.row.Port == next.Port && id != next.ID && registration.Endpoint(s.row) == at {
			found = append(found, r.table.occupant(s, at))
		}
	}
	return found
}

// hasLostPort reports whether the registered instance with the given ID has lost the port at. The
// caller must hold [Registry.change].
func (t *table) hasLostPort(id string, at netip.AddrPort) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.occupant(t.services[id], at).LostPort
}

// occupant describes the instance s, whose address and port are at. The caller must hold t.mu, and
// one of the locks that guard the runners.
func (t *table) occupant(s *service, at netip.AddrPort) registration.Occupant {
	o := registration.Occupant{Service: s.row}
	for id := range t.owned[s.row.ID] {
		c := t.checks[id]
		o.LostPort = o.LostPort || (s.source == fromClient && c.runner != nil && c.runner.LostPort(at))
		o.Expires = o.Expires || c.def.DeregisterCriticalServiceAfter > 0
	}
	return o
}

// forgetLostPorts tells the checks of the instances that a client has just registered that their
// application is back. The caller must hold [Registry.change].
func (t *table) forgetLostPorts(p *plan) {
	for instance := range p.services {
		for _, id := range t.checksOf(instance) {
			if runner := t.checks[id].runner; runner != nil {
				runner.ForgetLostPort()
			}
		}
	}
}
