package replica

import (
	"context"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/znode"
)

// renewZooKeeperSessions restarts the timeouts of ZooKeeper sessions, like [renew], and lists the
// sessions that could not be renewed. Unlike renew, it never waits for the state machine when a
// session is missing, because a server renews only sessions whose creation the leader has already
// acknowledged.
func (s *Store) renewZooKeeperSessions(_ context.Context, c *znode.Renew, _ request) (state.Result, error) {
	find := func(ref znode.SessionRef) *znode.Session {
		if found := s.Machine.View().Znodes.Session(ref.ID); found != nil && found.Ref() == ref {
			return found
		}
		return nil
	}
	var renewed znode.Renewed
	for _, ref := range c.Sessions {
		if found := find(ref); found == nil || !s.ZooKeeperSessions.Renew(ref, found.TTL()) || find(ref) == nil {
			renewed.Refused = append(renewed.Refused, ref)
		}
	}
	if !s.Node.Leading() {
		return state.Result{}, consensus.ErrNotLeader
	}
	return state.ResultWith(&renewed), nil
}
