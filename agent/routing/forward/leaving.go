package forward

import (
	"context"

	"github.com/muster-sd/muster/agent/routing/clientcache"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Reader evaluates queries of the replicated state.
type Reader = clientcache.Reader

// AsSubscribed describes the servers to a client agent's discovery cache, whose blocking queries
// share the Store's subscription.
func (s *Store) AsSubscribed() clientcache.Servers {
	return clientcache.Servers{Subscribed: true, Scaler: s}
}

// Settled is a Reader that does not report a service as empty while the catalog may lack this
// agent's own instances, because the agent is joining or leaving. It returns an error instead.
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
	if err == nil && !mvcc.IsRemote(o.Datacenter, s.Servers.Datacenter) && s.Servers.mayBeFalselyEmpty(q, value) {
		return nil, meta, clientcache.ErrUnsure
	}
	return value, meta, err
}

// mayBeFalselyEmpty reports whether value, the result of q, may be empty only because this agent is
// joining or leaving the cluster.
func (s *Store) mayBeFalselyEmpty(q, value any) bool {
	if s.Pool.Leaving() {
		return clientcache.FindsNone(value)
	}
	service, ok := q.(*health.ServiceQuery)
	return ok && clientcache.IsEmpty(value) && s.Pool.Expects(service.Service)
}
