package leader

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/text/lettercase"
	"github.com/muster-sd/muster/kv/session"
)

// removeOrphans deregisters the nodes whose agents are no longer in the gossip pool. members has
// the lowercase names of the current members.
func (d *Deps) removeOrphans(ctx context.Context, members map[string]bool) error {
	var errs []error
	view := d.Machine.View()
	if view.Epoch() != d.epoch {
		d.epoch, d.restoredAt = view.Epoch(), time.Now()
	}
	// After a restore or a recovery, keep the node of a missing agent for OrphanGrace, even if this
	// leader has seen the agent before. The new servers drop a client agent from the pool until it
	// has left its former cluster, and removing its node would delete the restored instances.
	restored := !d.restoredAt.IsZero() || view.Predecessor() != ""
	checks, _ := view.Health.StateChecks(view.Catalog, &health.StateChecks{State: health.AnyState}, nil)
	for _, c := range checks {
		switch name := lettercase.Lower(c.Node); {
		case c.ID != health.SerfHealth || members[name]: // a node without serfHealth never had an agent
		case (d.seen[name] && !restored) || (d.pastOrphanGrace() && time.Since(d.restoredAt) >= OrphanGrace):
			errs = append(errs, d.Apply(ctx, &catalog.Deregister{Node: c.Node}))
		case restored:
			errs = append(errs, d.removeLostServer(ctx, view, c.Node))
		}
	}
	return errors.Join(errs...)
}

// removeLostServer removes the server service from a node that is not in the Raft configuration. It
// removes the whole node, unless the node has other instances or sessions, for which its agent may
// return.
func (d *Deps) removeLostServer(ctx context.Context, view *state.View, node string) error {
	if view.Catalog.Instance(node, catalog.ServerService) == nil {
		return nil
	}
	detail, _ := view.Catalog.NodeServices(&catalog.NodeServices{Node: node}, nil)
	if slices.ContainsFunc(d.Raft.Peers(), func(s consensus.Peer) bool { return lettercase.Equal(s.ID, detail.Node.ID) }) {
		return nil
	}
	d.seen[lettercase.Lower(node)] = true // a returning agent is then told to register again
	removal := &catalog.Deregister{Node: node}
	if sessions, _ := view.Sessions.List(&session.List{Node: node}, nil); len(sessions) > 0 || len(detail.Services) > 1 {
		removal.ServiceID = catalog.ServerService
	}
	return d.Apply(ctx, removal)
}
