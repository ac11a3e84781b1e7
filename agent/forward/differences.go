package forward

import (
	"context"
	"errors"

	"github.com/muster-sd/muster/agent/internal/method"
	"github.com/muster-sd/muster/agent/internal/subscription"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// errNoDifferences means that a query must be sent as it is, for example to a server of an earlier release.
var errNoDifferences = errors.New("the server sent no usable differences")

// wantsDifferences reports whether a client agent's query is for a service that a blocking query follows. had is its
// cached response, or nil.
func (s *Store) wantsDifferences(r rpc.QueryRequest, q any, had *response) bool {
	_, service := q.(*health.ServiceQuery)
	return service && s.subscriber != nil && len(r.Query) <= maxSharedQuery && (r.Options.Index > 0 || had != nil && had.base != nil)
}

// fetchDifferences is fetch, but receives only the instances that differ from the cached response. The server
// performs the same read, so its consistency is the same.
func (s *Store) fetchDifferences(ctx context.Context, r rpc.QueryRequest, q any, had *response) (answer, error) {
	var base *subscription.Result
	var have subscription.Sum
	if had != nil && had.base != nil {
		base, have = had.base, had.base.Sum
	}
	query := r.Query
	r.Query = method.Differences.Request(have[:], query)
	reply, err := s.Ask(ctx, r)
	switch {
	case mvcc.CodeOf(err) == mvcc.Invalid:
		return answer{}, errNoDifferences
	case err != nil:
		return answer{meta: reply.Meta}, err
	case reply.Same && had != nil:
		return answer{had.value, reply.Meta}, nil
	}
	result, err := subscription.PatchAll(base, q, reply.Body)
	if err != nil {
		return answer{}, errNoDifferences
	}
	stamp := rpc.Stamp{Index: reply.Meta.Index, Line: reply.Meta.Line}
	s.responses.Put(string(query), &response{stamp, result.Value, result}, len(query)+decodedFactor*result.Bytes)
	return answer{result.Value, reply.Meta}, nil
}
