package replica

import (
	"context"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/mvcc"
	"github.com/muster-sd/muster/kv/znode"
)

// renewZooKeeperSessions restarts the timeouts of sessions, in the same way as renewSession.
func (s *Store) renewZooKeeperSessions(ctx context.Context, c *znode.Renew, _ mvcc.Origin) (state.Result, error) {
	held, cancel := context.WithTimeout(ctx, s.Hold)
	defer cancel()
	view, err := s.leaderView(held, false)
	if err != nil {
		return state.Result{}, err
	}
	var renewed znode.Renewed
	for _, ref := range c.Sessions {
		found := view.Znodes.Session(ref.ID)
		if found == nil || found.Ref() != ref || !s.ZooKeeperSessions.Renew(ref, found.TTL()) {
			renewed.Refused = append(renewed.Refused, ref)
		}
	}
	if !s.Node.Leading() {
		return state.Result{}, consensus.ErrNotLeader
	}
	return state.ResultWith(&renewed), nil
}
