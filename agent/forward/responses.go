package forward

import (
	"crypto/sha256"
	"math"

	"github.com/muster-sd/muster/agent/internal/subscription"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/cache"
)

// response is a cached result, with the stamp by which a server recognizes it.
type response struct {
	stamp rpc.Stamp
	value any
	// base is the value with its checksums, if the server has sent it as differences.
	base *subscription.Result
}

// responseKey has the hashes of a query and, if the result lacks rows that others may read, of the token. Callers
// with different permissions then do not replace each other's base.
type responseKey struct{ query, token [sha256.Size]byte }

// cacheOf returns the cache for the responses to q.
func (s *Store) cacheOf(q any) *cache.Cache[responseKey, *response] {
	if subscription.IsList(q) {
		return s.lists
	}
	return s.responses
}

// lastResponse returns the cached response that the next one most likely resembles, or nil. It may be that of
// another caller, so only a server can tell whether it is valid.
func (s *Store) lastResponse(q any, query []byte, token string) *response {
	key := responseKey{sha256.Sum256(query), sha256.Sum256([]byte(token))}
	if own, ok := s.cacheOf(q).Get(key); ok {
		return own
	}
	common, _ := s.cacheOf(q).Get(responseKey{query: key.query})
	return common
}

// keepResponse caches the result that decode makes of a reply, with its size in bytes. Concurrent callers whose
// replies have the same stamp decode only one of them.
func (s *Store) keepResponse(q any, r rpc.QueryRequest, reply rpc.Reply, decode func() (*response, int, error)) (answer, error) {
	key := responseKey{sha256.Sum256(r.Query), sha256.Sum256([]byte(r.Token))}
	if !reply.Meta.Filtered {
		s.cacheOf(q).Delete(key)
		key = responseKey{query: key.query}
	}
	stamp := rpc.Stamp{Index: reply.Meta.Index, Line: reply.Meta.Line}
	_, isKey := q.(*kv.Get) // its stamp does not cover its TTL
	kept, err := s.cacheOf(q).Build(key, func(kept *response) bool { return kept.stamp == stamp && !isKey }, func() (*response, int, error) {
		decoded, size, err := decode()
		if err != nil {
			return nil, 0, err
		}
		decoded.stamp = stamp
		if state.Mortal(decoded.value) {
			size = math.MaxInt // no cache accepts that
		}
		return decoded, size, nil
	})
	if err != nil {
		return answer{meta: reply.Meta}, err
	}
	return answer{kept.value, reply.Meta}, nil
}
