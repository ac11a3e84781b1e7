package replica

import (
	"context"
	"math/rand/v2"

	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/kv/mvcc"
)

// failOver replaces the empty result of a prepared query with one from another datacenter. It runs
// on the server because only servers may read a query's stored token. Other results are unchanged.
func (s *Store) failOver(ctx context.Context, o mvcc.ReadOptions, q, value any, meta mvcc.Meta) (any, mvcc.Meta, error) {
	query := s.failoverQuery(q, value)
	if query == nil {
		return value, meta, nil
	}
	found, filtered := s.Failover(ctx, o, query)
	found.Volatile, meta.Filtered = true, meta.Filtered || filtered
	meta.Line = rand.Uint64() // the index does not cover this result, so no cache may reuse it
	return found, meta, ctx.Err()
}

// failoverQuery returns the prepared query that must be executed in other datacenters, given the local result
// of q, or nil.
func (s *Store) failoverQuery(q, value any) *prepared.Query {
	e, ok := q.(*prepared.Execute)
	if !ok || !e.Failover || e.Connect || s.Failover == nil {
		return nil
	}
	if local := value.(*prepared.Found); local == nil || len(local.Entries) > 0 {
		return nil
	}
	query, _, _ := s.Machine.View().Prepared.Explain(e.Name, nil) // an error would also have failed the local execution
	if query == nil || !query.Service.Failover.Enabled() {
		return nil
	}
	return query
}
