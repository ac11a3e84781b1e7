package replica

import (
	"context"
	"fmt"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/session"
)

// renew restarts the TTL of a row, such as a session, on the leader and without a log entry. It
// returns the row, or nil if the row does not exist or is already expiring. find looks the row up
// in a view. reset restarts the TTL, and returns false if the row is already expiring.
//
// A row that is in the current view is renewed at once, so a backlog of writes delays no renewal.
func renew[R any](ctx context.Context, s *Store, find func(*state.View) *R, reset func(*R) bool) (*R, error) {
	row := find(s.Machine.View())
	if row == nil { // the row may be committed, but not applied here yet
		held, cancel := context.WithTimeout(ctx, s.Hold)
		defer cancel()
		view, err := s.leaderView(held, false)
		if err != nil {
			return nil, err
		}
		row = find(view)
	}
	// Look the row up again after the reset. It may have expired since the first lookup, and reset
	// cannot tell, because the tracker forgets a row once its expiry is applied.
	if row != nil && (!reset(row) || find(s.Machine.View()) == nil) {
		row = nil
	}
	// Check that this server is still the leader. A new leader restarts all TTLs when it is
	// elected, which covers the renewals before the election. A renewal after the election must
	// reach the new leader.
	if !s.Node.Leading() {
		return nil, consensus.ErrNotLeader
	}
	return row, nil
}

// renewSession resets the TTL of a session.
func (s *Store) renewSession(ctx context.Context, c *session.Renew, _ request) (state.Result, error) {
	found, err := renew(ctx, s, func(v *state.View) *session.Session {
		found, _ := v.Sessions.Session(&session.Query{ID: c.ID}, nil)
		return found
	}, func(found *session.Session) bool { return s.Sessions.Renew(found) })
	if err != nil {
		return state.Result{}, err
	}
	if found == nil {
		return state.Result{Err: &mvcc.Error{Code: mvcc.Unknown, Text: fmt.Sprintf("Session id '%s' not found", c.ID)}}, nil
	}
	return state.Result{OK: true, Session: found}, nil
}
