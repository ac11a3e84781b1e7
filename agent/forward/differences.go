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

// errNoDifferences means that the server could not send differences, for example because it runs an
// earlier release. The caller must request the whole result instead.
var errNoDifferences = errors.New("the server sent no usable differences")

// wantsDifferences reports whether a client agent should request only the differences from its
// cached response. That applies to queries for a service or a list, if the query is blocking or its
// previous response also came as differences. had is the cached response, or nil.
func (s *Store) wantsDifferences(r rpc.QueryRequest, q any, had *response) bool {
	_, service := q.(*health.ServiceQuery)
	return (service || subscription.IsList(q)) && s.subscriber != nil && len(r.Query) <= maxSharedQuery &&
		(r.Options.Index > 0 || (had != nil && had.base != nil))
}

// fetchDifferences is like fetch, but receives only the rows that differ from the cached response.
// The server performs the same read as for fetch, so the result is just as consistent.
func (s *Store) fetchDifferences(ctx context.Context, r rpc.QueryRequest, q any, had *response) (answer, error) {
	var base *subscription.Result
	var have subscription.Sum
	if had != nil && had.base != nil {
		base, have = had.base, had.base.Sum
	}
	call, request := method.Differences, r
	if subscription.IsList(q) {
		call = method.ListDifferences
	}
	request.Query = call.Request(have[:], r.Query)
	reply, err := s.Ask(ctx, request)
	switch {
	case mvcc.CodeOf(err) == mvcc.Invalid:
		return answer{}, errNoDifferences
	case err != nil:
		return answer{meta: reply.Meta}, err
	case reply.Same && had != nil:
		return answer{had.value, reply.Meta}, nil
	}
	return s.keepResponse(q, r, reply, func() (*response, int, error) {
		result, value, err := subscription.PatchList(base, q, reply.Body)
		if err != nil {
			return nil, 0, errNoDifferences
		}
		return &response{value: value, base: result}, result.Memory(), nil
	})
}
