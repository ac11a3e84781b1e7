package forward

import (
	"context"
	"errors"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// CutOff reports whether a server says that it has no leader, or that it lacks the leader's recent
// changes. It returns false if the server does not respond. Unlike [Router.Probe], it uses a stale
// read, to which a server responds without waiting for a leader.
func (s *Store) CutOff(ctx context.Context, id string) bool {
	query, err := state.EncodeQuery(&kv.Get{})
	if err != nil {
		return false
	}
	var meta mvcc.Meta
	q := rpc.QueryRequest{From: s.ID, Options: mvcc.ReadOptions{Mode: mvcc.Stale}, Query: query}
	err = s.Calls.Query(ctx, id, &q, func(r rpc.Reply) error {
		meta = r.Meta
		return nil
	})
	if denial, ok := errors.AsType[*rpc.Denial](err); ok {
		meta = denial.Meta // the request has no token, but a denial also describes the server
	} else if err != nil {
		return rpc.Leaderless(err)
	}
	return !meta.KnownLeader || s.lags(meta)
}
