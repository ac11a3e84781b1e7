package etcd

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/etcd"
)

// dispatcher reads each change once on behalf of all Watch streams, and wakes the streams that
// watch the changed key. A watch is registered only after it has caught up with the history. The
// dispatcher's goroutine runs while at least one watch is registered.
type dispatcher struct {
	mu      sync.Mutex
	watches spanIndex
	// next is the first revision that has not been dispatched.
	next int64
	stop context.CancelFunc
}

// subscriber is the dispatcher's state for one Watch stream. dispatcher.mu guards since and
// pending.
type subscriber struct {
	wake chan struct{}
	// pending is the first revision at or after since that changed a key that the stream watches.
	// It is zero if there is no such revision.
	since, pending int64
}

func (s *subscriber) notify(revision int64) {
	s.pending = cmp.Or(s.pending, revision)
	loop.Wake(s.wake)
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
	// Some revisions were dispatched before this watch was added, so the stream must read them
	// itself.
	if next < d.next {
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

// skip returns the first revision at or after next that may have changed a key that s watches, and
// clears the pending notification of s. The caller must fetch the table after this call, and read
// its history from the returned revision.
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
		if err != nil { // each stream sees the error in its own next poll
			changes.Wait(ctx, time.After(pollInterval))
		} else if d.dispatch(ctx, t, t.Meta(&changes)) {
			changes.Wait(ctx, nil)
		}
	}
}

// dispatch wakes the streams that are affected by a bounded number of new changes. It reports
// whether it has reached the end of the history.
func (d *dispatcher) dispatch(ctx context.Context, t *etcd.Table, meta etcd.Meta) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if ctx.Err() != nil {
		return true
	}
	// Compaction may have removed changes that were not dispatched, so wake every stream.
	if d.next < meta.Trimming {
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
