package replica

import (
	"context"
	"fmt"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/mvcc"
	"github.com/muster-sd/muster/kv/session"
)

// renew resets a deadline on the leader, without a log entry, and reports whether it did. find
// looks the row up in a view, and reset returns false if the row is already expiring.
//
// A row in the current view is renewed at once, so a backlog of writes delays no renewal.
func renew[R any](ctx context.Context, s *Store, find func(*state.View) *R, reset func(*R) bool) (*R, error) {
	row := find(s.Machine.View())
	if row == nil { // a follower may have applied its creation already
		held, cancel := context.WithTimeout(ctx, s.Hold)
		defer cancel()
		view, err := s.leaderView(held, false)
		if err != nil {
			return nil, err
		}
		row = find(view)
	}
	// The second lookup catches an expiry that was completed and forgotten since the first.
	if row != nil && (!reset(row) || find(s.Machine.View()) == nil) {
		row = nil
	}
	// A new leader restarts all TTLs when it is elected. That covers earlier renewals, but a
	// later one must reach the new leader.
	if !s.Node.Leading() {
		return nil, consensus.ErrNotLeader
	}
	return row, nil
}

// renewSession resets the TTL of a session.
func (s *Store) renewSession(ctx context.Context, c *session.Renew, _ mvcc.Origin) (state.Result, error) {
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
