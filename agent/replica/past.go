package replica

import (
	"context"
	"math/rand/v2"

	"github.com/muster-sd/muster/internal/mvcc"
)

// readPast serves a point-in-time read, using the caller's current permissions.
func (s *Store) readPast(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	view, meta, err := s.View(ctx, o)
	if err != nil {
		return nil, meta, err
	}
	then, index, err := view.AsOf(o.AsOf, s.Clock.Now())
	if mvcc.CodeOf(err) == mvcc.Compacted && !o.AsOf.Here {
		if value, meta, failure := s.Peers.Elsewhere(ctx, o, q); failure == nil || mvcc.CodeOf(failure) == mvcc.Denied {
			return value, meta, failure
		}
	}
	if err == nil {
		then, err = s.Enforcer.ConcealHistory(then, o.Token)
	}
	if err != nil {
		return nil, meta, err
	}
	allowed, filter, err := s.authorize(then, o.Token, q)
	if err != nil {
		return nil, meta, err
	}
	value, removed, err := then.QueryFiltered(allowed, filter.function())
	if err != nil {
		return nil, meta, err
	}
	// Caches identify a result by its index and its epoch. A random epoch keeps them from
	// mistaking this past result for the current one.
	meta.Index, meta.Epoch, meta.Filtered = index, rand.Uint64(), removed
	meta.Generation, meta.Lineage = s.Machine.Describe(view)
	return value, meta, nil
}
