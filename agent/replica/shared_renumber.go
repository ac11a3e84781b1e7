package replica

import (
	"context"
	"slices"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/registration"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/attempt"
)

// proposeRenumbered appends a registration to the log that gives existing checks different IDs. It
// moves each check's status and output to the check's new ID.
//
// The state machine keeps the status of an ID that already exists. If a failed check moves to such
// an ID, proposeRenumbered therefore removes that ID first. Meanwhile, the failed check still keeps
// the instance out of discovery under its old ID.
func (s *Store) proposeRenumbered(ctx context.Context, c *shared.Register, r request) (state.Result, error) {
	// Let only one registration at a time change check IDs. Otherwise a client's concurrent retry
	// could remove an ID after the failed check has moved to it.
	select {
	case s.renumbering <- struct{}{}:
		defer func() { <-s.renumbering }()
	case <-ctx.Done():
		return state.Result{}, ctx.Err()
	}
	v := s.Machine.View()
	moves := sharedPredecessors(v, c)
	// The commands that remove the check IDs keep the registration's expiry time, but not the tag
	// that identifies it in the log. With that tag, a retry of the registration would mistake a
	// removal's result for its own.
	untagged := r
	untagged.Tag = attempt.Tag{}
	c.Checks = slices.Clone(c.Checks)
	for i := range c.Checks {
		next := &c.Checks[i]
		if moves[next.Row.ID] == "" {
			continue
		}
		from, holder := v.Health.Check(c.Node, moves[next.Row.ID]), v.Health.Check(c.Node, next.Row.ID)
		next.Row.Status, next.Row.Output = from.Status, from.Output
		if from.Status != health.Critical || holder == nil || holder.Status == health.Critical || holder.ServiceID != c.ServiceID {
			continue
		}
		removal := &shared.Deregister{Node: c.Node, ID: holder.ID, OfCheck: true}
		if _, err := s.proposeCommand(ctx, removal, untagged); err != nil {
			return state.Result{}, err
		}
	}
	return s.proposeCommand(ctx, c, r)
}

// sharedPredecessors matches the checks of a registration with the instance's existing checks. The
// result maps a new check's ID to the ID of the existing check whose result it takes over; see
// [registration.Predecessors].
func sharedPredecessors(v *state.View, c *shared.Register) map[string]string {
	old := v.SharedInstance(c.Node, c.ServiceID)
	if old == nil || c.Service == nil || !shared.SameInstance(old, c.Service) {
		return nil
	}
	define := func(row *health.Check, stored *shared.Definition) *check.Definition {
		d := registration.Runnable(&shared.Check{ID: row.ID, Definition: *stored})
		d.Name = row.Name
		return &d
	}
	var after []*check.Definition
	listed := map[string]bool{}
	for _, next := range c.Checks {
		if next.Definition != nil {
			after, listed[next.Row.ID] = append(after, define(&next.Row, next.Definition)), true
		}
	}
	var before []registration.FormerCheck
	for _, row := range v.Health.Entry(v.Catalog, old).Checks {
		if stored := v.Shared.Check(c.Node, row.ID); stored != nil {
			before = append(before, registration.FormerCheck{
				ID: row.ID, Identity: registration.IdentityOf(define(row, &stored.Definition)),
				Failed: row.Status == health.Critical, Remains: listed[row.ID] || !c.Replace,
			})
		}
	}
	return registration.Predecessors(c.ServiceID, before, after)
}
