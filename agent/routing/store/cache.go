package store

import (
	"context"
	"time"

	"github.com/muster-sd/muster/agent/process/telemetry"
	"github.com/muster-sd/muster/agent/routing/clientcache"
	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Cache returns the discovery cache of a client agent, and nil on a server.
func (s *Store) Cache() *clientcache.Cache { return s.cache }

// TryRead returns the result that the reader from [Store.Cached] would return, if that result is in
// memory. If it is not, TryRead has no effect and returns false. It never waits.
func (s *Store) TryRead(o mvcc.ReadOptions, q any) (value any, meta mvcc.Meta, ok bool) {
	if s.cache != nil {
		return (*clientcache.Cache)(s.cache).TryRead(o, q)
	}
	// Leave the special cases to Read: a query for another datacenter, the agent's recovery token,
	// and a server that lags or whose disk has failed, which asks another server.
	if s.isRemote(o.Datacenter) || s.detour.outdated() || s.config.Tokens.RejectRecovery(o.Token) != nil {
		return nil, meta, false
	}
	began := time.Now()
	value, meta, ok = s.config.Replica.TryRead(o, q)
	if metric := telemetry.OfQuery(q); ok && metric != "" {
		s.config.Metrics.Took(metric, began)
	}
	return value, meta, ok
}

// uncached is a reader that bypasses the discovery cache. The cache itself reads through it.
type uncached struct{ store *Store }

func (u uncached) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	return u.store.read(ctx, o, q)
}

// through is a reader that adds the discovery cache's fallbacks to the reader in the field from;
// see [clientcache.Cache.ReadThrough].
type through struct {
	cache *clientcache.Cache
	from  forward.Reader
}

func (t through) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	return t.cache.ReadThrough(ctx, t.from, o, q)
}

// ForRegistry is the Store that the agent's local registry of services and checks uses. Its stale
// reads come from alias checks, which mirror the health of another instance or node. Those reads
// fail after the servers have lost data, so that an alias check does not mistake the loss for the
// state of its target.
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
