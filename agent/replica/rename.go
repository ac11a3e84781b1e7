package replica

import (
	"context"
	"strings"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// A drain selects its node by name, so the leader moves the drain when the node is renamed. It does
// that with separate commands, which servers of all releases apply in the same way.

// drainMove is the drain of a node that is about to be renamed.
type drainMove struct {
	drain *health.Drain
	to    health.DrainTarget
	// exists is set if the new name already has a drain.
	exists bool
}

// drainMoves returns the drains of the nodes that a command renames.
func (s *Store) drainMoves(cmd any) (moves []drainMove) {
	add := func(n *catalog.Node) {
		v := s.Machine.View()
		if former := s.formerName(v, n); former != "" {
			if d := v.Health.NodeDrain(former); d != nil {
				moves = append(moves, drainMove{d, health.DrainTarget{Node: n.Name}, v.Health.NodeDrain(n.Name) != nil})
			}
		}
	}
	switch c := cmd.(type) {
	case *health.Register:
		if !c.SkipNodeUpdate || nodeNamed(s.Machine.View(), c.Node.Name) == nil {
			add(&c.Node)
		}
	case *health.Transaction:
		for _, op := range c.Ops {
			if op.Node != nil && op.Node.Verb.Writes() {
				add(&op.Node.Node)
			}
		}
	}
	return moves
}

// formerName returns the name that a node gives up by registering as n, or "" if that is no rename.
func (s *Store) formerName(v *state.View, n *catalog.Node) string {
	if n.ID == "" {
		return ""
	}
	if holder := nodeNamed(v, n.Name); holder != nil && holder.ID != "" {
		// The node has this name already, or the catalog will refuse to take it from a live node.
		liveness := v.Health.Check(n.Name, health.SerfHealth)
		if strings.EqualFold(holder.ID, n.ID) || (liveness != nil && liveness.Status != health.Critical) {
			return ""
		}
	}
	if old := v.Catalog.NodeByID(n.ID); old != nil {
		return old.Name
	}
	// An agent that stopped gracefully is no longer in the catalog, but gossip still knows it.
	if former := s.Members.FormerName(n.ID, n.Name); nodeNamed(v, former) == nil {
		return former
	}
	return ""
}

func nodeNamed(v *state.View, name string) *catalog.Node {
	n, _ := v.Catalog.Node(&catalog.NodeQuery{Name: name}, nil)
	return n
}

// proposeRename proposes a request that renames drained nodes. It drains the new names first, so
// that the nodes never get traffic. Afterwards it ends the drains of the former names, or the new
// drains if the request was refused. If that step fails, both names stay drained.
func (s *Store) proposeRename(ctx context.Context, r request, moves []drainMove) (state.Result, error) {
	for _, m := range moves {
		if m.exists {
			continue
		}
		drain := &health.SetDrain{Target: m.to, Reason: m.drain.Reason, Force: true}
		if err := s.ApplyOwn(ctx, mvcc.WriteOptions{Origin: m.drain.By}, drain); err != nil {
			return state.Result{}, err
		}
	}
	result, err := s.propose(ctx, r)
	if err != nil {
		return result, err
	}
	for _, m := range moves {
		obsolete := m.drain.Target
		if result.Refused() {
			if m.exists {
				continue
			}
			obsolete = m.to
		}
		_ = s.ApplyOwn(ctx, mvcc.WriteOptions{Origin: r.origin}, &health.DeleteDrain{Target: obsolete})
	}
	return result, nil
}
