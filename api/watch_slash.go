package api

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// A change stream treats a key or prefix with a leading slash as [keyRead] does: it watches the
// literal name, and falls back to the name without the slash. The stream queries the changes of
// both names and merges them. A switch from one name to the other is therefore an ordinary change
// event.

// withoutSlash returns a watch with the leading slash removed from its name. The boolean is true
// only for a key or prefix watch whose name begins with a slash.
func withoutSlash(f health.Watched) (health.Watched, bool) {
	name, slash := strings.CutPrefix(f.Name, "/")
	return health.Watched{Kind: f.Kind, Name: name}, slash && (f.Kind == health.WatchKey || f.Kind == health.WatchPrefix)
}

// addFallbacks prepares the watches whose names have a leading slash. For each, it finds out
// whether the caller may read the literal name, the name without the slash, or both. The result
// stays valid for the whole stream, because the stream ends when the token's permissions change.
func (w *watchSet) addFallbacks(c *call) error {
	probe := func(f health.Watched) error {
		_, _, err := c.h.Store.Read(c.r.Context(), w.options, &health.Changes{Of: []health.Watched{f}, Since: math.MaxUint64})
		return err
	}
	for i, literal := range w.items {
		fallback, ok := withoutSlash(literal)
		if !ok {
			continue
		}
		err := probe(literal)
		if mvcc.CodeOf(err) == mvcc.Denied {
			w.items[i] = fallback
			continue
		}
		if err == nil {
			err = probe(fallback)
		}
		if err == nil {
			w.fallbacks = append(w.fallbacks, i)
		} else if mvcc.CodeOf(err) != mvcc.Denied {
			return err
		}
	}
	return nil
}

// changes returns the changes of all watches after the index since, or their current state if since
// is zero. If visibility is not empty, the query is denied unless the caller's ACL visibility still
// equals it.
func (w *watchSet) changes(ctx context.Context, store apitype.Reader, o mvcc.ReadOptions, since uint64, visibility string) (*health.Changed, mvcc.Meta, error) {
	q := &health.Changes{Of: slices.Clip(w.items), Since: since, Sight: visibility}
	for _, i := range w.fallbacks {
		fallback, _ := withoutSlash(w.items[i])
		q.Of = append(q.Of, fallback)
	}
	all, meta, err := apitype.Read[*health.Changed](ctx, store, o, q)
	meta.Pin = nil // a stream keeps meta, and can outlast the result by days
	if err != nil || len(w.fallbacks) == 0 {
		return all, meta, err
	}
	steps := make([][]health.Step, len(w.items))
	for _, s := range all.Steps {
		i := s.Of
		if i >= len(w.items) {
			i = w.fallbacks[i-len(w.items)]
		}
		steps[i] = append(steps[i], s)
	}
	for _, i := range w.fallbacks {
		switch both := steps[i]; {
		case len(both) == 0:
		case since == 0:
			if both[0].After.Len() == 0 {
				both[0].After = both[1].After
			}
			steps[i] = both[:1]
		default:
			steps[i], err = w.mergeSteps(ctx, store, i, both)
			if err != nil {
				return nil, meta, err
			}
		}
	}
	merged := *all
	merged.Steps = slices.Concat(steps...)
	slices.SortStableFunc(merged.Steps, func(a, b health.Step) int { return cmp.Compare(a.Index, b.Index) })
	return &merged, meta, nil
}

// mergeSteps merges the changes of watch i's literal name and of its fallback name into the changes
// that the client sees. both holds the steps of the two names in log order. Within one log entry,
// the step of the literal name comes first.
func (w *watchSet) mergeSteps(ctx context.Context, store apitype.Reader, i int, both []health.Step) ([]health.Step, error) {
	fallback, _ := withoutSlash(w.items[i])
	literals, err := w.countAt(ctx, store, w.items[i], both[0].Index-1)
	if err != nil {
		return nil, err
	}
	var merged []health.Step
	for _, s := range both {
		if s.Of != i {
			if n := len(merged); literals == 0 && (n == 0 || merged[n-1].Index != s.Index) {
				s.Of = i
				merged = append(merged, s)
			}
			continue
		}
		before := literals
		literals += s.After.Len() - s.Before.Len()
		if before == 0 {
			s.Before, err = w.rowsAt(ctx, store, fallback, s.Index-1)
		}
		if literals == 0 && err == nil {
			s.After, err = w.rowsAt(ctx, store, fallback, s.Index)
		}
		if err != nil {
			return nil, err
		}
		merged = append(merged, s)
	}
	return merged, nil
}

// countAt returns the number of keys that a watch matched at an index.
func (w *watchSet) countAt(ctx context.Context, store apitype.Reader, f health.Watched, index uint64) (int, error) {
	if f.Kind == health.WatchPrefix {
		keys, _, err := apitype.Read[[]string](ctx, store, w.optionsAt(index), &kv.Keys{Prefix: f.Name})
		return len(keys), err
	}
	rows, err := w.rowsAt(ctx, store, f, index)
	return rows.Len(), err
}

// rowsAt returns the keys that a watch matched at an index.
func (w *watchSet) rowsAt(ctx context.Context, store apitype.Reader, f health.Watched, index uint64) (health.Rows, error) {
	value, _, err := store.Read(ctx, w.optionsAt(index), f.Query())
	return health.RowsOf(value), err
}
