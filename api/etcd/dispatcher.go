package etcd

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/mvcc"
)

// dispatcher reads each change once for all streams, and wakes those that watch its key. It knows
// only the watches that have caught up, and runs while there are any.
type dispatcher struct {
	mu      sync.Mutex
	watches spanIndex
	// next is the first revision that has not been dispatched.
	next int64
	stop context.CancelFunc
}

// subscriber is a stream as the dispatcher sees it. The dispatcher's lock guards its revisions.
type subscriber struct {
	wake chan struct{}
	// pending is the first revision from since on that changed a watched key, or zero.
	since, pending int64
}

func (s *subscriber) notify(revision int64) {
	s.pending = cmp.Or(s.pending, revision)
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// add registers a watch whose stream has read the revisions before next.
func (d *dispatcher) add(store Store, w *watch, next int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.watches.empty() {
		var ctx context.Context
		ctx, d.stop = context.WithCancel(context.Background())
		d.next = next
		go d.run(ctx, store)
	}
	d.watches.add(w)
	if next < d.next { // dispatched without this watch
		w.subscriber.since = d.next
		w.subscriber.notify(next)
	}
}

func (d *dispatcher) remove(w *watch) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.watches.remove(w); d.watches.empty() {
		d.stop()
	}
}

// skip returns the first revision from next on that may concern s. The caller must take the table
// afterwards, and read it from there.
func (d *dispatcher) skip(s *subscriber, next int64) int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	if next >= s.since {
		next = max(next, cmp.Or(s.pending, d.next))
	}
	s.since, s.pending = d.next, 0
	return next
}

func (d *dispatcher) run(ctx context.Context, store Store) {
	var changes mvcc.Watch
	defer changes.Reset()
	for ; ctx.Err() == nil; changes.Reset() {
		t, err := store.Table(ctx, mvcc.Stale, &changes)
		if err != nil { // each stream gets the error when it polls
			changes.Wait(ctx, time.After(pollInterval))
		} else if d.dispatch(ctx, t, t.Meta(&changes)) {
			changes.Wait(ctx, nil)
		}
	}
}

// dispatch handles a bounded number of changes, and reports whether it has reached the end.
func (d *dispatcher) dispatch(ctx context.Context, t *etcd.Table, meta etcd.Meta) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if ctx.Err() != nil {
		return true
	}
	if d.next < meta.Trimming { // changes may be missing
		for _, sets := range []map[string]map[*watch]struct{}{d.watches.byKey, d.watches.byPrefix} {
			for _, set := range sets {
				for w := range set {
					w.subscriber.notify(d.next)
				}
			}
		}
	}
	scanned := 0
	for v := range t.Changes(d.next) {
		if scanned++; v.ModRevision >= d.next && scanned > batchVersions {
			return false
		}
		d.next = v.ModRevision + 1
		for w := range d.watches.matching(v.Key) {
			w.subscriber.notify(v.ModRevision)
		}
	}
	d.next = max(d.next, meta.Revision+1)
	return true
}
