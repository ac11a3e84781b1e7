package store

import (
	"context"
	"time"

	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/internal/discovery"
	"github.com/muster-sd/muster/agent/telemetry"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Cache returns the discovery cache of a client agent, and nil on a server.
func (s *Store) Cache() *forward.Copies { return s.cache }

// TryRead returns the result that the reader of [Store.Cached] would return, if that result is in
// memory. It never waits. Otherwise it has no effect and returns false.
func (s *Store) TryRead(o mvcc.ReadOptions, q any) (value any, meta mvcc.Meta, ok bool) {
	if s.cache != nil {
		return (*discovery.Cache)(s.cache).TryRead(o, q)
	}
	// A server that is behind sends its stale reads to another server.
	if s.isRemote(o.Datacenter) || s.Behind() != nil || s.rejectRecovery(o.Token) != nil {
		return nil, meta, false
	}
	began := time.Now()
	value, meta, ok = s.config.Replica.TryRead(o, q)
	if metric := telemetry.OfQuery(q); ok && metric != "" {
		s.config.Took(metric, began)
	}
	return value, meta, ok
}

// uncached is the reader below the discovery cache.
type uncached struct{ store *Store }

func (u uncached) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	return u.store.read(ctx, o, q)
}

// through passes the reads of a reader through the discovery cache.
type through struct {
	cache *forward.Copies
	from  forward.Reader
}

func (t through) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	return t.cache.ReadThrough(ctx, t.from, o, q)
}

// ForRegistry is the Store of an agent's own services and checks. Its stale reads are those of alias
// checks, which must not mistake the servers' loss of data for the state of their targets.
type ForRegistry struct{ *Store }

// Read evaluates a query.
func (r ForRegistry) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	if r.cache != nil && o.Mode == mvcc.Stale {
		switch q := q.(type) {
		case *catalog.NodeServices:
			return r.cache.ReadAliasTarget(ctx, uncached{r.Store}, o, q, health.HeldTarget{Node: q.Node, ID: q.ServiceID})
		case *health.NodeChecks:
			return r.cache.ReadAliasTarget(ctx, uncached{r.Store}, o, q, health.HeldTarget{Node: q.Node, ID: q.ServiceID})
		}
	}
	return r.read(ctx, o, q)
}
