package leader

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/session"
)

// removeOrphans removes the nodes of agents that are not among the members, whose names are in lower case.
func (d *Deps) removeOrphans(ctx context.Context, members map[string]bool) error {
	var errs []error
	view := d.View()
	if view.Line() != d.epoch {
		d.epoch, d.restoredAt = view.Line(), time.Now()
	}
	// New servers drop a client agent until it has left its former cluster. After a restore or recovery, its node has instances to lose.
	restored := !d.restoredAt.IsZero() || view.Predecessor() != ""
	checks, _ := view.Health.StateChecks(view.Catalog, &health.StateChecks{State: health.AnyState}, nil)
	for _, c := range checks {
		switch name := strings.ToLower(c.Node); {
		case c.ID != health.SerfHealth || members[name]: // a node without this check was never a member
		case (d.seen[name] && !restored) || (d.pastOrphanGrace() && time.Since(d.restoredAt) >= OrphanGrace):
			errs = append(errs, d.Apply(ctx, &catalog.Deregister{Node: c.Node}))
		case restored:
			errs = append(errs, d.removeLostServer(ctx, view, c.Node))
		}
	}
	return errors.Join(errs...)
}

// removeLostServer stops listing a node as a server if it is not in the Raft configuration. The node stays if it
// has other instances or sessions, because its agent may return.
func (d *Deps) removeLostServer(ctx context.Context, view *state.View, node string) error {
	if d.Raft == nil || view.Catalog.Instance(node, catalog.ServerService) == nil {
		return nil
	}
	detail, _ := view.Catalog.NodeServices(&catalog.NodeServices{Node: node}, nil)
	if slices.ContainsFunc(d.Raft.Servers(), func(s RaftServer) bool { return strings.EqualFold(s.ID, detail.Node.ID) }) {
		return nil
	}
	d.seen[strings.ToLower(node)] = true // if its agent has just returned, it is told to register again
	removal := &catalog.Deregister{Node: node}
	if sessions, _ := view.Sessions.List(&session.List{Node: node}, nil); len(sessions) > 0 || len(detail.Services) > 1 {
		removal.ServiceID = catalog.ServerService
	}
	return d.Apply(ctx, removal)
}
