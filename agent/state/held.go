package state

import (
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

func validateHeld(q *health.HeldQuery) error {
	if len(q.Targets) > health.MaxHeldTargets {
		return refusal(mvcc.TooLarge, "the query has %d targets, the limit is %d", len(q.Targets), health.MaxHeldTargets)
	}
	return nil
}

// readHeld executes a [health.HeldQuery], with which a client agent asks whether the instances that
// it still serves after a loss of data are up or down. It watches whole tables, so that a blocking
// query costs the same for any number of targets.
func (v *View) readHeld(q *health.HeldQuery, w *mvcc.Watch) reply[[]health.Confirmation] {
	v.syncs.WatchPrefix("", w)
	index := max(v.Catalog.NodesIndex(w), v.Health.Index(w), v.Health.TrafficIndex(w))
	verdicts := make([]health.Confirmation, len(q.Targets))
	for i, t := range q.Targets {
		verdicts[i], index = v.verdict(t), max(index, v.syncedAt(t.Node))
	}
	return list(verdicts, index)
}

// verdict reports whether the instance or node t is confirmed to be up or down, or whether the
// catalog may be wrong about it because of a loss of data. A drain that was created after the last
// restore or recovery confirms that an instance is down. The state is also confirmed in any of
// these cases:
//   - The node's agent has reported a full sync since the servers last may have lost data.
//   - The instance, one of its checks, or a critical check of its node was written after the last
//     restore or recovery. Older rows do not count, because their indexes can come from another
//     cluster.
//   - The target is a node that exists and has no agent, so that no sync will ever come for it.
func (v *View) verdict(t health.HeldTarget) health.Confirmation {
	if v.drainedSinceRestore(t) {
		return health.ConfirmedDown
	}
	if !v.hasNode(t.Node) {
		return health.Unconfirmed
	}
	confirmed := v.syncedAt(t.Node) > 0 || (t.ID == "" && !v.hasAgent(t.Node))
	s, down := v.Catalog.Instance(t.Node, t.ID), false
	if s == nil || (t.Service != "" && !catalog.SameName(s.Name, t.Service)) {
		s, down = &catalog.Service{Node: t.Node}, t.ID != "" // a placeholder that selects only the node's checks
	}
	confirmed = confirmed || s.ModifyIndex > v.restored
	outdatedFailure := false
	for _, c := range v.Health.Entry(v.Catalog, s).Checks {
		written := c.ModifyIndex > v.restored
		confirmed = confirmed || (written && (c.ServiceID != "" || isCritical(c)))
		if c.ID == health.SerfHealth && !written { // only the leader refreshes this check, not a sync
			outdatedFailure = isCritical(c)
		} else {
			down = down || isCritical(c)
		}
	}
	switch {
	case confirmed && down:
		return health.ConfirmedDown
	case confirmed && !outdatedFailure:
		return health.ConfirmedUp
	}
	return health.Unconfirmed
}

// drainedSinceRestore reports whether a drain for the instance t was created after the last restore
// or recovery. Such a drain makes client agents stop serving the instance, even if it has not
// registered again.
func (v *View) drainedSinceRestore(t health.HeldTarget) bool {
	drains := v.Health.DrainsOf(&catalog.Service{Node: t.Node, Name: t.Service, ID: t.ID})
	return t.ID != "" && slices.ContainsFunc(drains, func(d *health.Drain) bool { return d.Index > v.restored })
}
