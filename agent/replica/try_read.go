package replica

import (
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/mvcc"
)

// TryRead returns the result that [Store.Read] would return, if that result is available in memory
// without waiting. It supports stale reads of one service or one node. In every other case,
// including every error, it has no effect and returns false. The caller must then use Read.
func (s *Store) TryRead(o mvcc.ReadOptions, q any) (value any, meta mvcc.Meta, ok bool) {
	switch q.(type) {
	case *health.ServiceQuery, *catalog.NodeQuery:
	default:
		return nil, meta, false
	}
	// Leave rate-limited reads to Read. If TryRead charged the limit and then failed, the query
	// would be charged twice.
	if o.Mode != mvcc.Stale || o.Index > 0 || o.AsOf.Asked() || s.limits.read.Limited() {
		return nil, meta, false
	}
	if mvcc.CheckDatacenter(o.Datacenter, s.Datacenter) != nil || state.Prepare(q) != nil || s.Trusted() != nil || !s.caughtUp.Load() {
		return nil, meta, false
	}
	view, meta := s.staleView(o.MaxStale)
	if view == nil || s.Enforcer.MayWait(view, o.Token, q) {
		return nil, meta, false
	}
	allowed, filter, err := s.authorize(view, o.Token, q)
	if err != nil {
		return nil, meta, false
	}
	a, ok := s.answerFromMemory(view, allowed, filter)
	if !ok {
		return nil, meta, false
	}
	value, meta = s.respond(view, a, filter, meta)
	return value, meta, true
}

// answerFromMemory returns the unfiltered result of a query that TryRead supports. The result for a
// service must be in the cache, and so must its filtered form if f is not nil. Building or filtering
// that result takes milliseconds if the service is large.
func (s *Store) answerFromMemory(view *state.View, q any, f *aclFilter) (state.QueryResult, bool) {
	if _, isNode := q.(*catalog.NodeQuery); isNode {
		a, err := view.Query(q, nil)
		return a, err == nil
	}
	key, _ := state.CacheKey(q)
	index, _ := view.IndexOf(q, nil)
	cached, ok := cache.Get(s.answers, key)
	if !ok || !cached.isCurrent(view, index) {
		return state.QueryResult{}, false
	}
	if f != nil {
		key, _ = f.cacheKey()
		if filtered, ok := cache.Get(s.answers, key); !ok || !filtered.isCurrent(view, index) {
			return state.QueryResult{}, false
		}
	}
	return view.WithIndex(cached.QueryResult), true
}
