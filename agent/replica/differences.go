package replica

import (
	"crypto/sha256"

	"github.com/muster-sd/muster/agent/replica/subscription"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/mvcc"
)

// pollKey identifies the successive results of one query. token is set only for results that are
// filtered by ACLs. Those are kept per token, because the differences between other callers'
// results could contain rows that this token may not read.
type pollKey struct {
	query string
	token [sha256.Size]byte
}

// Differences returns a reply that encodes value, a result of [Store.Read], as the differences from
// the result that a client agent already has. have is the checksum of the agent's result, and query
// is the encoded query. The differences are computed once and shared by all agents.
func (s *Store) Differences(query []byte, token string, value any, meta mvcc.Meta, have [16]byte) (rpc.Reply, error) {
	key, polled := pollKey{query: string(query)}, s.subscriptions.polled
	if meta.Epoch != s.epoch+s.Machine.View().Epoch() {
		key.token = sha256.Sum256([]byte(token))
	}
	current := func(v *version) bool { return v.event.Index == meta.Index && v.event.Epoch == meta.Epoch }
	v, err := cache.Build(polled, key, current, func() (*version, int, error) {
		old, _ := cache.Get(polled, key)
		next, err := successor(old, subscription.Wrap(value), 0, subscription.Event{Index: meta.Index, Epoch: meta.Epoch})
		if err != nil {
			return nil, 0, err
		}
		return next, len(query) + next.Memory() + stepBytes(next.steps), nil
	})
	if err != nil {
		return rpc.Reply{}, err
	}
	// The request names the result that the differences start from. All replies to that request that
	// lead to the same result can therefore replace each other.
	var reply rpc.Reply
	copy(reply.Digest[:], v.Checksum[:])
	parts, stream, err := s.differences(v, have)
	if stream {
		whole := v.Whole()
		reply.Source = &rpc.Source{Size: whole.Size(), Write: whole.Write}
	} else {
		reply.Body = subscription.Join(parts)
	}
	return reply, err
}
