package replica

import (
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/mvcc"
)

// cachedAnswer is a query result in the server's cache. It is valid as long as its last-modified
// index and its epoch, which changes with each snapshot restore, match the current view.
type cachedAnswer struct {
	state.QueryResult
	epoch uint64
}

// isCurrent reports whether the cached result is still valid in v. index is the query's
// last-modified index in v.
func (a cachedAnswer) isCurrent(v *state.View, index uint64) bool {
	return a.Changed == index && a.epoch == v.Epoch()
}

// Answer evaluates a query like [state.View.Query], but reuses a cached result if that is still
// current. It applies no ACLs. The result is shared, and must not be modified.
func (s *Store) Answer(v *state.View, q any, w *mvcc.Watch) (state.QueryResult, error) {
	if e, ok := q.(*prepared.Execute); ok {
		q = v.Prepared.Generalize(*e)
	}
	key, ok := state.CacheKey(q)
	if !ok || len(key) > maxAnswerKey {
		return v.Query(q, w)
	}
	index, ok := v.IndexOf(q, w)
	if !ok {
		return v.Query(q, w)
	}
	// A slow reader may put an outdated result in the cache. That is harmless, because later
	// readers check each result with isCurrent.
	current := func(a cachedAnswer) bool { return a.isCurrent(v, index) }
	a, err := cache.Build(s.answers, key, current, func() (cachedAnswer, int, error) {
		a, err := v.Query(q, nil)
		return cachedAnswer{a, v.Epoch()}, len(key) + state.QueryResultSize(a.Value), err
	})
	return v.WithIndex(a.QueryResult), err
}
