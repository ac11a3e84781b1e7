package forward

import (
	"context"
	"slices"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// ownPool is a [Pool] that knows when the catalog may lack what is registered at this agent.
type ownPool interface {
	// Leaving reports whether this agent leaves. From then on the servers take what it has out
	// of the catalog, though it may be back in a moment.
	Leaving() bool
	// Expects reports whether this agent has instances of a service, and joined so lately that
	// they may not be in the catalog yet.
	Expects(service string) bool
}

// finder is the answer to a prepared query.
type finder interface {
	Ordered(shuffle func(n int, swap func(i, j int))) []*health.Entry
}

// errUnsure stands in for the answer that there is none while that may be due to this agent.
var errUnsure = &mvcc.Error{Code: mvcc.RetryElsewhere, Text: "this agent is joining or leaving the cluster, so an empty result is not reliable"}

// Settled is a Reader that fails rather than report a service as empty only because this agent is
// joining or leaving.
type Settled struct {
	From    Reader
	Servers *Store
}

// Read evaluates a query.
func (s Settled) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	value, meta, err := s.From.Read(ctx, o, q)
	return s.check(o, q, value, meta, err)
}

func (s Settled) check(o mvcc.ReadOptions, q, value any, meta mvcc.Meta, err error) (any, mvcc.Meta, error) {
	if err == nil && !mvcc.IsRemote(o.Datacenter, s.Servers.Datacenter) && s.Servers.unsure(q, value) {
		return nil, meta, errUnsure
	}
	return value, meta, err
}

// unsure reports whether an answer says that there is none only because this agent comes or
// goes.
func (s *Store) unsure(q, value any) bool {
	own, ok := s.Pool.(ownPool)
	if !ok {
		return false
	}
	if own.Leaving() {
		return findsNone(value)
	}
	service, ok := q.(*health.ServiceQuery)
	return ok && isNothing(value) && own.Expects(service.Service)
}

// findsNone reports whether an answer has nothing that a client could be sent to.
func findsNone(value any) bool {
	if isNothing(value) {
		return true
	}
	switch v := value.(type) {
	case []health.Entry:
		return !slices.ContainsFunc(v, func(e health.Entry) bool { return healthy(&e) })
	case finder:
		return !slices.ContainsFunc(v.Ordered(func(int, func(i, j int)) {}), healthy)
	}
	return false
}

func healthy(e *health.Entry) bool {
	_, ok := e.Weight(false)
	return ok
}
