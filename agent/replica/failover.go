package replica

import (
	"context"
	"math/rand/v2"

	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
)

// failOver replaces the empty result of a prepared query with one from another datacenter. It runs
// on the server because only servers may read a query's stored token. Other results are unchanged.
func (s *Store) failOver(ctx context.Context, o mvcc.ReadOptions, q, value any, meta mvcc.Meta) (any, mvcc.Meta, error) {
	query := s.failoverQuery(q, value)
	if query == nil {
		return value, meta, nil
	}
	found, filtered := s.Datacenters.Failover(ctx, o, query)
	found.Volatile, meta.Filtered = true, meta.Filtered || filtered
	// The result comes from another datacenter, so this datacenter's index does not show when it
	// changes. Caches reuse a result only if its epoch matches, so a random epoch keeps them
	// from reusing this one.
	meta.Epoch = rand.Uint64()
	return found, meta, ctx.Err()
}

// failoverQuery returns the prepared query to execute in other datacenters if q executes a prepared
// query with failover, and its local result, value, is empty. Otherwise it returns nil.
func (s *Store) failoverQuery(q, value any) *prepared.Query {
	e, ok := q.(*prepared.Execute)
	if !ok || !e.Failover || e.Connect {
		return nil
	}
	if local := value.(*prepared.Found); local == nil || len(local.Entries) > 0 {
		return nil
	}
	query, _, _ := s.Machine.View().Prepared.Explain(e.Name, nil) // the local execution would have had the same error
	if query == nil || !query.Service.Failover.Enabled() {
		return nil
	}
	return query
}
