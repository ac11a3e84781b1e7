package replica

import (
	"context"
	"fmt"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/kv/mvcc"
)

// SharedTimers holds the timers of shared nodes while this server is the leader. Each method restarts the timers
// that a command concerns. It returns false if that is not enough, and the command must be logged.
type SharedTimers interface {
	Heartbeat(*shared.Join) bool
	Report(*shared.Report) bool
	// Register receives only registrations that change nothing.
	Register(*shared.Register) bool
}

func (s *Store) joinShared(ctx context.Context, c *shared.Join, origin mvcc.Origin) (state.Result, error) {
	if s.SharedTimers.Heartbeat(c) {
		return s.unlogged()
	}
	return s.proposeCommand(ctx, c, origin)
}

func (s *Store) reportShared(ctx context.Context, c *shared.Report, origin mvcc.Origin) (state.Result, error) {
	// An overdue write may change the status that this report confirms. The timer must not wait for it.
	if s.Node.WaitOverdue(canceledContext) != nil {
		if !s.SharedTimers.Report(c) {
			return s.proposeResults(ctx, c, origin)
		}
		if _, err := s.settledView(ctx); err != nil {
			return state.Result{}, err
		}
	}
	if s.SharedTimers.Report(c) {
		return s.unlogged()
	}
	return s.proposeResults(ctx, c, origin)
}

func (s *Store) storeSharedResults(ctx context.Context, c *shared.Results, origin mvcc.Origin) (state.Result, error) {
	origin.Accessor = "" // a member sends them as a server, not as the anonymous token
	return s.proposeResults(ctx, c, origin)
}

// proposeResults logs results of checks, which full servers accept with shorter outputs.
func (s *Store) proposeResults(ctx context.Context, c any, origin mvcc.Origin) (state.Result, error) {
	if s.headroom(s.Machine.View()).discovery <= 0 {
		state.ShortenOutputs(c)
	}
	return s.proposeCommand(ctx, c, origin)
}

func (s *Store) registerShared(ctx context.Context, c *shared.Register, origin mvcc.Origin) (state.Result, error) {
	result, changes, err := s.dryRun(ctx, c)
	switch {
	case err != nil || result.Refused():
		return result, err
	case !changes && s.SharedTimers.Register(c):
		return s.unlogged()
	}
	logged := *c
	logged.Restart = true
	if len(sharedPredecessors(s.Machine.View(), c)) > 0 {
		return s.proposeRenumbered(ctx, &logged, origin)
	}
	return s.proposeCommand(ctx, &logged, origin)
}

// proposeChange logs a command only if it changes the state.
func proposeChange[C any](s *Store, ctx context.Context, c *C, origin mvcc.Origin) (state.Result, error) {
	if result, changes, err := s.dryRun(ctx, c); !changes {
		return result, err
	}
	return s.proposeCommand(ctx, c, origin)
}

// dryRun tries a command on a view that has every committed write.
func (s *Store) dryRun(ctx context.Context, cmd any) (result state.Result, changes bool, err error) {
	view, err := s.settledView(ctx)
	if err == nil {
		result, changes = view.DryRun(cmd)
	}
	return result, changes, err
}

// unlogged acknowledges a command that has only restarted timers; see [renew].
func (s *Store) unlogged() (state.Result, error) {
	if !s.Node.Leading() {
		return state.Result{}, consensus.ErrNotLeader
	}
	return state.Result{OK: true}, nil
}

// guardSharedNodeName refuses removals by an agent that has the name of a shared node. Its anti-entropy sync would
// otherwise remove all instances, because it knows none of them.
func guardSharedNodeName(v *state.View, r request) *state.Result {
	if c, ok := r.cmd.(*catalog.Deregister); ok && v.Shared.Has(c.Node) && catalog.SameName(c.Node, r.origin.Node) {
		return &state.Result{Err: &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf("Node %q is a shared node: give this agent another node name", c.Node)}}
	}
	return nil
}
