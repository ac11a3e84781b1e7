package replica

import (
	"cmp"
	"context"
	"fmt"
	"math"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
)

// wholeScope is the capacity of each semaphore in Store.scopes. A command with a condition acquires
// all of it, and any other command acquires one unit.
const wholeScope = math.MaxInt32

// proposeInScopes proposes a request that changes the given scopes. If the command has a
// [state.Condition], it is proposed only if the condition holds, and nothing else changes those
// scopes between the check and the log entry. Commands without a condition run concurrently.
func (s *Store) proposeInScopes(ctx context.Context, r request, scopes []state.Scope) (state.Result, error) {
	// A command without a condition waits as long as it would wait in the log behind a slow entry.
	condition, units, limit := state.Condition(r.cmd), int64(1), consensus.ApplyTimeout
	if condition != nil {
		units, limit = wholeScope, consensus.QueueTimeout
	}
	queued, cancel := context.WithTimeoutCause(ctx, limit,
		fmt.Errorf("%w: earlier changes of ACLs or drains did not finish within %v", consensus.ErrBusy, limit))
	defer cancel()
	for _, scope := range scopes {
		if s.scopes[scope].Acquire(queued, units) != nil {
			return state.Result{}, context.Cause(queued)
		}
		defer s.scopes[scope].Release(units)
	}
	if condition == nil {
		return s.propose(ctx, r)
	}
	// The semaphore does not exclude the writes of another leader, so the check is valid only in
	// this term.
	r.Term = cmp.Or(r.Term, s.Node.Term())
	// A write whose client has given up has released the semaphore, but may still be in flight.
	view, err := s.settledView(ctx)
	if err != nil {
		return state.Result{}, err
	}
	if err := condition(view); err != nil {
		return state.Result{Err: &mvcc.Error{Code: mvcc.CodeOf(err), Text: err.Error()}}, nil
	}
	return s.propose(ctx, r)
}
