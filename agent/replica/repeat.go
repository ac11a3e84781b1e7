package replica

import (
	"context"
	"errors"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/internal/attempt"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Position returns a log index that is below that of every write that starts later, or zero.
func (s *Store) Position() uint64 {
	if s.Trusted() != nil {
		return 0
	}
	return s.Machine.Position()
}

// applyRepeated returns the result of a write's earlier attempts, or executes it if they certainly had
// no effect. A refusal in the result is the outcome of the write, whereas an error concerns only this
// attempt.
//
// It recalls before it authorizes, because the write may have revoked its own token.
func (s *Store) applyRepeated(ctx context.Context, r request, a *attempt.Attempt) (state.Result, error) {
	a.Term = s.Node.Term()
	if _, err := s.settledView(ctx); err != nil {
		return state.Result{}, err
	}
	if err := s.Trusted(); err != nil {
		return state.Result{}, err
	}
	if result := s.Machine.Recall(a); result != nil {
		return *result, nil
	}
	if _, ok := r.cmd.(*etcd.Batch); ok {
		// Some of its clients may have given up. The others send their writes separately.
		return state.Result{Err: attempt.ErrExpired}, nil
	}
	if result := s.applyInPrimary(ctx, r); result != nil {
		return result.Split() // only the primary knows about the earlier attempts
	}
	result, err := s.checkAndExecute(ctx, r)
	if refusal, ok := errors.AsType[*mvcc.Error](err); ok && isFinalRefusal(refusal.Code) {
		return state.Result{Err: refusal}, nil
	}
	return result, err
}

// isFinalRefusal reports whether a further attempt would be refused with the same code.
func isFinalRefusal(code mvcc.Code) bool {
	return code == mvcc.Denied || code == mvcc.Invalid || code == mvcc.Unknown || code == mvcc.DiskFull
}

// settledView returns the leader's view once it has every committed write, and every write whose client
// may have received an error is either in it or lost.
func (s *Store) settledView(ctx context.Context) (*state.View, error) {
	held, cancel := context.WithTimeout(ctx, s.Hold)
	defer cancel()
	switch err := s.Node.WaitOverdue(held); {
	case errors.Is(err, consensus.ErrNotApplied):
		return nil, notReady("the leader has not yet completed earlier writes")
	case err != nil:
		return nil, err
	}
	return s.leaderView(held, false)
}
