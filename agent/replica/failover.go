package replica

import (
	"context"

	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/kv/mvcc"
)

// failOver replaces the empty result of a prepared query with one from another datacenter. It runs
// on the server because only servers may read a query's stored token. Other results are unchanged.
func (s *Store) failOver(ctx context.Context, o mvcc.ReadOptions, q, value any, meta mvcc.Meta) (any, mvcc.Meta, error) {
	e, ok := q.(*prepared.Execute)
	if !ok || !e.Failover || e.Connect || s.Failover == nil {
		return value, meta, nil
	}
	if local := value.(*prepared.Found); local == nil || len(local.Entries) > 0 {
		return value, meta, nil
	}
	query, _, err := s.Machine.View().Prepared.Explain(e.Name, nil)
	if query == nil || !query.Service.Failover.Enabled() {
		return value, meta, err
	}
	found, filtered := s.Failover(ctx, o, query)
	found.Volatile, meta.Filtered = true, meta.Filtered || filtered
	return found, meta, ctx.Err()
}
