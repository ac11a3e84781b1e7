package forward

import (
	"context"
	"errors"
	"io"

	"github.com/muster-sd/muster/agent/replica/subscription"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// errNoDifferences means that the server sent no differences that fit the cached result. The caller
// must request the whole result instead.
var errNoDifferences = errors.New("the server sent no usable differences")

// wantsDifferences reports whether a client agent should request only the differences from its
// cached response. That applies to queries for a service or a list, if the query is blocking or its
// previous response also came as differences. had is the cached response, or nil.
func (s *Store) wantsDifferences(r rpc.QueryRequest, q any, had *response) bool {
	_, service := q.(*health.ServiceQuery)
	return (service || state.HasListDiffs(q)) && s.subscriber != nil && len(r.Query) <= maxSharedQuery &&
		(r.Options.Index > 0 || (had != nil && had.base != nil))
}

// fetchDifferences is like fetch, but receives only the rows that differ from the cached response.
// The server performs the same read as for fetch, so the result is just as consistent.
func (s *Store) fetchDifferences(ctx context.Context, r rpc.QueryRequest, q any, had *response) (answer, error) {
	var base *subscription.Result
	var have subscription.Checksum
	if had != nil && had.base != nil {
		base, have = had.base, had.base.Checksum
	}
	call, request := method.Differences, r
	if state.HasListDiffs(q) {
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
	return s.keepResponse(q, r, &reply, func() (*response, int, error) {
		patched, err := patch(base, q, &reply)
		if err != nil {
			return nil, 0, errNoDifferences
		}
		return &patched, patched.base.Memory(), nil
	})
}

// patch applies the differences in a reply to base, which is a result of q or nil. Like [Decode], it
// may return a shared result, and may set [mvcc.Meta.Pin] in the reply.
func patch(base *subscription.Result, q any, reply *rpc.Reply) (response, error) {
	apply := func(body []byte) (response, error) {
		result, value, err := subscription.PatchList(base, q, body)
		return response{value: value, base: result}, err
	}
	if reply.Large == nil {
		return apply(reply.Body)
	}
	reply.Meta.Pin = reply.Large
	shared, err := reply.Large.Decode(func(r io.Reader) (any, error) {
		body := make([]byte, reply.Size())
		if _, err := io.ReadFull(r, body); err != nil {
			return response{}, err
		}
		return apply(body)
	})
	return shared.(response), err
}
