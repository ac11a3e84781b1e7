package replica

import (
	"context"
	"fmt"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/mvcc"
)

// SharedTimers holds the leader's timers for shared nodes, which are catalog nodes whose instances
// can be registered at any server. Each method restarts the timers that its command affects. It
// returns false if restarting them is not enough, and the command must also enter the Raft log.
type SharedTimers interface {
	Heartbeat(*shared.Join) bool
	Report(*shared.Report) bool
	// Register restarts the timers of a registration that is repeated. It is called only if the
	// registration would not change the state.
	Register(*shared.Register) bool
}

func (s *Store) joinShared(ctx context.Context, c *shared.Join, r request) (state.Result, error) {
	if s.SharedTimers.Heartbeat(c) {
		return s.unlogged()
	}
	return s.proposeCommand(ctx, c, r)
}

func (s *Store) reportShared(ctx context.Context, c *shared.Report, r request) (state.Result, error) {
	// An earlier write whose client has given up may still be in flight, and may change the check
	// status that this report confirms. Wait for such writes, and check the report again
	// afterwards. Restart the check's timer first, so that it does not expire during the wait.
	if s.Node.WaitOverdue(canceledContext) != nil {
		if !s.SharedTimers.Report(c) {
			return s.proposeResults(ctx, c, r)
		}
		if _, err := s.settledView(ctx); err != nil {
			return state.Result{}, err
		}
	}
	if s.SharedTimers.Report(c) {
		return s.unlogged()
	}
	return s.proposeResults(ctx, c, r)
}

func (s *Store) storeSharedResults(ctx context.Context, c *shared.Results, r request) (state.Result, error) {
	// A server sends these check results on its own behalf. Clear the accessor, because the history
	// of changes would otherwise attribute them to the anonymous token.
	r.origin.Accessor = ""
	return s.proposeResults(ctx, c, r)
}

// proposeResults appends check results to the log. If the servers' memory is full, it truncates the
// checks' outputs instead of refusing the results.
func (s *Store) proposeResults(ctx context.Context, c any, r request) (state.Result, error) {
	if s.headroom(s.Machine.View()).discovery <= 0 {
		state.ShortenOutputs(c)
	}
	return s.proposeCommand(ctx, c, r)
}

func (s *Store) registerShared(ctx context.Context, c *shared.Register, r request) (state.Result, error) {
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
		return s.proposeRenumbered(ctx, &logged, r)
	}
	return s.proposeCommand(ctx, &logged, r)
}

// proposeChange appends a command to the log only if a dry run shows that it changes the state.
func proposeChange[C any](s *Store, ctx context.Context, c *C, r request) (state.Result, error) {
	if result, changes, err := s.dryRun(ctx, c); !changes {
		return result, err
	}
	return s.proposeCommand(ctx, c, r)
}

// dryRun tries a command on a view that has every committed write.
func (s *Store) dryRun(ctx context.Context, cmd any) (result state.Result, changes bool, err error) {
	view, err := s.settledView(ctx)
	if err == nil {
		result, changes = view.DryRun(cmd)
	}
	return result, changes, err
}

// unlogged returns the result for a command that has only restarted timers, without a log entry. It
// fails if this server is no longer the leader, because the new leader would not know that the
// timers were restarted.
func (s *Store) unlogged() (state.Result, error) {
	if !s.Node.Leading() {
		return state.Result{}, consensus.ErrNotLeader
	}
	return state.Result{OK: true}, nil
}

// guardSharedNodeName refuses a deregistration from an agent whose node name is also the name of a
// shared node. That agent knows none of the shared node's instances, so its anti-entropy sync would
// otherwise remove all of them.
func guardSharedNodeName(v *state.View, r request) *state.Result {
	if c, ok := r.cmd.(*catalog.Deregister); ok && v.Shared.Has(c.Node) && catalog.SameName(c.Node, r.origin.Node) {
		return &state.Result{Err: &mvcc.Error{Code: mvcc.Invalid, Text: fmt.Sprintf("Node %q is a shared node: give this agent another node name", c.Node)}}
	}
	return nil
}
