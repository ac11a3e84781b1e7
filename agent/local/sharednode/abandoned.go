package sharednode

import (
	"context"
	"net"
	"slices"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/registration"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/coalesce"
	"github.com/muster-sd/muster/internal/mvcc"
)

// RemoveAbandoned removes the stopped instance whose address and port the instance next has just
// registered; see [local.Registry.RemoveAbandoned].
func (m *Member) RemoveAbandoned(ctx context.Context, o mvcc.WriteOptions, next *catalog.Service, authorize func(service string) error) {
	v, node, at := m.view(), m.cfg.Settings.SharedNode(), registration.Endpoint(next)
	if !v.Shared.Has(node) {
		m.cfg.Own.RemoveAbandoned(ctx, o, next, authorize)
		return
	}
	if !at.IsValid() {
		return
	}
	others := slices.DeleteFunc(v.Catalog.InstancesAt(next.Address), func(s *catalog.Service) bool {
		return !catalog.SameName(s.Node, node) || s.ID == next.ID || registration.Endpoint(s) != at
	})
	lost := m.askRunners(ctx, v, others, false)
	var occupants []registration.Occupant
	for _, s := range others {
		expires := slices.ContainsFunc(checksOf(v, s), func(c *shared.Check) bool { return c.Definition.DeregisterCriticalServiceAfter > 0 })
		occupants = append(occupants, registration.Occupant{Service: s, LostPort: lost[s.ID], Expires: expires})
	}
	old := registration.Abandoned(next, occupants, net.InterfaceAddrs)
	// The instance may have registered again at another address in the meantime.
	if old == nil || m.CatchUp(ctx) != nil || m.SharedInstance(old.ID) != old {
		return
	}
	err := authorize(old.Name)
	if err == nil {
		err = m.RemoveService(ctx, o, old.ID)
	}
	registration.LogAbandoned(m.cfg.Logger, old, next, err)
}

// checksOf returns the checks of an instance on a shared node, except for its maintenance check.
func checksOf(v *state.View, s *catalog.Service) (checks []*shared.Check) {
	for _, row := range v.Health.Entry(v.Catalog, s).Checks {
		if c := v.Shared.Check(s.Node, row.ID); c != nil {
			checks = append(checks, c)
		}
	}
	return checks
}

// askRunners returns the IDs of those instances that have lost their port. The state does not store
// the cause of a failure, so askRunners asks the members that run the instances' checks. A member
// that does not respond in time counts as having seen no loss. If forget is set, the members
// forget the loss instead; see [check.Runner.ForgetLostPort].
func (m *Member) askRunners(ctx context.Context, v *state.View, instances []*catalog.Service, forget bool) map[string]bool {
	ctx, cancel := context.WithTimeout(ctx, lostPortTimeout)
	defer cancel()
	byMember := map[string][]probe{}
	for _, s := range instances {
		for _, c := range checksOf(v, s) {
			if to := v.Shared.Node(c.Node, nil).Runner(c).ID; to != "" {
				byMember[to] = append(byMember[to], probe{
					Node: c.Node, CheckID: []byte(c.ID), Defined: c.Defined, LostPort: registration.Endpoint(s), Forget: forget, to: to,
				})
			}
		}
	}
	lost := map[string]bool{}
	for to, probes := range byMember {
		for batch := range slices.Chunk(probes, coalesce.BatchCount) {
			var results []probeResult
			if to == m.cfg.Self.ID {
				for _, p := range batch {
					results = append(results, m.answerLostPort(p))
				}
			} else {
				results, _ = m.sendProbes(ctx, batch) // an error leaves no results
			}
			for i, found := range results {
				if found == portLost {
					lost[v.Health.Check(batch[i].Node, string(batch[i].CheckID)).ServiceID] = true
				}
			}
		}
	}
	return lost
}

// answerLostPort answers a probe whose LostPort is set.
func (m *Member) answerLostPort(p probe) probeResult {
	stored, _ := m.runners.Load(runnerKey{p.Node, string(p.CheckID), p.Defined})
	runner, _ := stored.(*check.Runner)
	if runner == nil {
		return undecided
	}
	if p.Forget {
		runner.ForgetLostPort()
	}
	if runner.LostPort(p.LostPort) {
		return portLost
	}
	return undecided
}
