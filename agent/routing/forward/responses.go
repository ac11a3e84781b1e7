package forward

import (
	"crypto/sha256"
	"math"

	"github.com/muster-sd/muster/agent/replica/subscription"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/kv"
)

// response is a cached query result. Its stamp, an index and an epoch, is sent with the next
// request, so that the server can omit a result that has not changed.
type response struct {
	stamp rpc.Stamp
	value any
	// base holds the result with its checksums, so that the changed rows in the server's next
	// response can be applied to it. It is nil if the server sent the result in the ordinary
	// encoding instead of as differences.
	base *subscription.Result
}

// responseKey identifies a cached response by the hash of its query. If ACLs have removed rows from
// the result, the key also has the hash of the token. Callers with different permissions then do
// not overwrite each other's response, which each needs as the base for differences.
type responseKey struct{ query, token [sha256.Size]byte }

// cacheOf returns the cache for the responses to q.
func (s *Store) cacheOf(q any) *cache.Cache[responseKey, *response] {
	if state.HasListDiffs(q) {
		return s.lists
	}
	return s.responses
}

// lastResponse returns the cached response that most likely resembles the next result of the query,
// or nil. The response may have been fetched for another caller, so it must not be returned until a
// server has confirmed it.
func (s *Store) lastResponse(q any, query []byte, token string) *response {
	key := responseKey{sha256.Sum256(query), sha256.Sum256([]byte(token))}
	if own, ok := cache.Get(s.cacheOf(q), key); ok {
		return own
	}
	common, _ := cache.Get(s.cacheOf(q), responseKey{query: key.query})
	return common
}

// keepResponse decodes a reply, caches the response and returns its result. decode returns the
// response and its size in bytes, and may update reply.Meta. If concurrent callers have replies with
// the same stamp, only one of the replies is decoded.
func (s *Store) keepResponse(q any, r rpc.QueryRequest, reply *rpc.Reply, decode func() (*response, int, error)) (answer, error) {
	key := responseKey{sha256.Sum256(r.Query), sha256.Sum256([]byte(r.Token))}
	if !reply.Meta.Filtered {
		cache.Delete(s.cacheOf(q), key)
		key = responseKey{query: key.query}
	}
	stamp := rpc.Stamp{Index: reply.Meta.Index, Epoch: reply.Meta.Epoch}
	_, isKey := q.(*kv.Get) // a key's TTL can change without a change of its index
	kept, err := cache.Build(s.cacheOf(q), key, func(kept *response) bool { return kept.stamp == stamp && !isKey }, func() (*response, int, error) {
		decoded, size, err := decode()
		if err != nil {
			return nil, 0, err
		}
		decoded.stamp = stamp
		if state.HasTTL(decoded.value) {
			size = math.MaxInt // too large for any cache, so it is not stored
		}
		return decoded, size, nil
	})
	if err != nil {
		return answer{meta: reply.Meta}, err
	}
	return answer{kept.value, reply.Meta}, nil
}
