package replica

import (
	"context"
	"errors"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
)

// Position returns a log index that is lower than the index of every write that starts after the
// call. It returns zero if this server's state cannot be trusted.
func (s *Store) Position() uint64 {
	if s.Trusted() != nil {
		return 0
	}
	return s.Machine.Position()
}

// applyRepeated handles a write that is sent again because its outcome was unknown. It returns the
// result of an earlier attempt, or executes the write if no earlier attempt had any effect. An
// error in the result is the final outcome of the write, whereas the returned error concerns only
// this attempt.
//
// It looks for an earlier result before it checks ACLs, because the write may have revoked its own
// token.
func (s *Store) applyRepeated(ctx context.Context, r request) (state.Result, error) {
	r.Term = s.Node.Term()
	if _, err := s.settledView(ctx); err != nil {
		return state.Result{}, err
	}
	if err := s.Trusted(); err != nil {
		return state.Result{}, err
	}
	if result := s.Machine.Recall(r.Tag, r.Attempt); result != nil {
		return *result, nil
	}
	if _, ok := r.cmd.(*etcd.Batch); ok {
		// Do not execute the batch again, because some of its clients may have given up. The
		// remaining clients send their writes again separately.
		return state.Result{Err: mvcc.ErrExpired}, nil
	}
	if result := s.applyInPrimary(ctx, r); result != nil {
		return result.Split() // only the primary datacenter knows earlier attempts
	}
	result, err := s.checkAndExecute(ctx, r)
	if refusal, ok := errors.AsType[*mvcc.Error](err); ok && isFinalRefusal(refusal.Code) {
		return state.Result{Err: refusal}, nil
	}
	return result, err
}

// isFinalRefusal reports whether an error code means that a further attempt would be refused in the
// same way.
func isFinalRefusal(code mvcc.Code) bool {
	return code == mvcc.Denied || code == mvcc.Invalid || code == mvcc.Unknown || code == mvcc.DiskFull
}

// settledView returns the leader's view once that view has every committed write. It also waits for
// overdue writes, whose clients may already have received an error, until each of them is either
// applied or certainly lost.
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
