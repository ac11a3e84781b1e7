// Package deadline expires sessions, keys, lock delays, etcd leases, ZooKeeper sessions and the
// checks of shared nodes on the leader. Deadlines use the monotonic clock and are not replicated,
// so a renewal needs no log entry.
//
// Suppose that a client holds a lock through a session with a TTL. The leader's [Tracker] finds the
// session in its table and starts a timer, which each renewal restarts. If the leader fails, the
// new leader does not know the time of the last renewal, so it starts the whole TTL again. An
// object must never expire only because the cluster could not accept its renewal. When the timer
// ends, the leader writes a command that destroys the session and releases the lock.
//
// The TTL of a KV key differs, because a client renews it by writing the key. If that write
// precedes the command that expires the key in the Raft log, the command names an outdated write,
// and does not delete the key.
package deadline

import (
	"container/heap"
	"context"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/mvcc"
)

const (
	// tick is the longest interval between two checks for passed deadlines.
	tick = 100 * time.Millisecond
	// maxStep is the most that the tracker's clock advances between two readings. Any time beyond
	// it is taken to be a stall of the process, during which the leader could not accept renewals.
	maxStep = 2 * tick
	// minWait is the shortest interval between two checks for passed deadlines. It lets keys whose
	// deadlines are close together expire in one log entry.
	minWait = 10 * time.Millisecond
	// scanPerRow is the pause between two scans of a table, per row. A table with 100,000 rows is
	// scanned at most once per second.
	scanPerRow = 10 * time.Microsecond
	// maxBatch is the maximum number of keys that expire in one log entry.
	maxBatch = 256
)

// Source connects a [Tracker] to the table of the replicated state whose rows it expires.
type Source[K comparable] struct {
	// All lists the table's current keys with their TTLs. It must set up the watch to fire when
	// that list changes.
	All func(*mvcc.Watch) iter.Seq2[K, time.Duration]
	// Changes is used instead of All for a table that is too large to scan. It lists the keys that
	// were added since its last call, with their TTLs, and the keys that were removed, with a TTL
	// of zero. With Changes, Expire may be called for keys that are already removed.
	Changes func(*mvcc.Watch) iter.Seq2[K, time.Duration]
	// Expire removes keys from the table. It must not forward the removal to another leader, which
	// may have accepted a renewal.
	Expire func(context.Context, []K) error
	// Serving reports whether the leader can currently acknowledge renewals. While it cannot, the
	// TTLs do not run down.
	Serving func() bool
	// What names the keys in log messages, in the plural.
	What   string
	Logger *slog.Logger
}

// Tracker holds a deadline for each key. The zero value is ready, and safe for concurrent use.
type Tracker[K comparable] struct {
	mu      sync.Mutex
	term    context.Context // context of the current or last Run
	entries map[K]*entry[K]
	queue   queue[K] // the entries that are not expiring
	scans   uint64
	// rescan is closed after keys have expired, to trigger another scan of the table. A snapshot
	// restore may have brought those keys back in the meantime.
	rescan chan struct{}
	clock  clock
}

// Renew restarts the TTL of a key. It returns false if the key is already expiring. The tracker
// forgets a key once its expiry is applied, and Renew then returns true. The caller must therefore
// check afterwards that the key still exists.
func (t *Tracker[K]) Renew(key K, ttl time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.running() {
		return true // Run will give every key its full TTL anyway
	}
	deadline := t.clock.now() + ttl
	e := t.track(key, deadline)
	if e.expiring() {
		return false
	}
	e.deadline = deadline
	heap.Fix(&t.queue, e.position)
	return true
}

// Remaining returns the time until a key expires, which is ttl if it is not tracked yet.
func (t *Tracker[K]) Remaining(key K, ttl time.Duration) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[key]; e != nil && t.running() {
		return max(0, e.deadline-t.clock.now())
	}
	return ttl
}

// Len returns the number of tracked keys.
func (t *Tracker[K]) Len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.entries)
}

// runner has the methods of a [Tracker] that only [Run] needs. Every package that can reach a
// generic type through a struct field compiles all of that type's methods again.
type runner[K comparable] struct{ *Tracker[K] }

// Run gives every key its full TTL, and then expires keys until ctx is done. ctx must end with the
// leadership term.
func Run[K comparable](ctx context.Context, tracker *Tracker[K], s Source[K]) {
	t := runner[K]{tracker}
	t.reset(ctx, s.Serving)
	defer t.reset(ctx, s.Serving)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	// Scanning the table and expiring keys have their own goroutines. This loop can therefore be
	// late only if the whole process stalls. The tracker's clock relies on that, because it does
	// not count the time by which the loop is late.
	added, batches := make(chan struct{}, 1), make(chan []K)
	tasks.Go(func() { t.watch(ctx, s, added) })
	tasks.Go(func() { t.propose(ctx, s, batches) })
	defer close(batches)

	timer := time.NewTimer(tick)
	defer timer.Stop()
	for pending := []K(nil); ctx.Err() == nil; {
		due, next := t.advance()
		pending = append(pending, due...)
		var proposer chan<- []K
		if len(pending) > 0 {
			proposer = batches
		}
		if timer.Stop(); next > 0 {
			timer.Reset(next)
		}
		select {
		case proposer <- pending:
			pending = nil
		case <-timer.C:
		case <-added:
		case <-ctx.Done():
		}
	}
}

// propose calls s.Expire for each batch of keys. It retries after an error until the leadership
// term ends.
func (t runner[K]) propose(ctx context.Context, s Source[K], batches <-chan []K) {
	for batch := range batches {
		for keys := range slices.Chunk(batch, maxBatch) {
			for attempt := 0; ctx.Err() == nil; attempt++ {
				err := s.Expire(ctx, keys)
				if err == nil {
					t.forget(keys)
					break
				}
				if backoff.Sleep(ctx, tick) && attempt == 0 {
					s.Logger.Warn("cannot delete expired "+s.What+", will retry", "error", err)
				}
			}
		}
	}
}

// forget stops tracking keys once the command that removes them from the table has been applied. It
// also triggers a new scan of the table.
func (t runner[K]) forget(keys []K) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, key := range keys {
		delete(t.entries, key)
	}
	close(t.rescan)
	t.rescan = make(chan struct{})
}

// watch scans the table whenever it changes. The tracker is not told about each new object instead.
// Such a notification would miss the objects that a snapshot restore brings back, and those whose
// creator gave up before the write had finished.
func (t runner[K]) watch(ctx context.Context, s Source[K], added chan<- struct{}) {
	var w mvcc.Watch
	defer w.Reset()
	for {
		w.Reset()
		rows := 0
		if s.Changes != nil {
			t.update(s.Changes(&w))
		} else {
			rows = t.scan(s, &w)
		}
		loop.Wake(added)
		if !backoff.Sleep(ctx, max(tick, time.Duration(rows)*scanPerRow)) || !w.Wait(ctx, nil) {
			return
		}
	}
}

// scan starts the TTLs of new keys, forgets removed keys, and returns the number of keys. It keeps
// an expiring key until [runner.propose] has finished with it, so that the key cannot be renewed
// in the meantime.
func (t runner[K]) scan(s Source[K], w *mvcc.Watch) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.scans++
	w.Add(t.rescan)
	all := s.All(w)
	// Read the clock after the table, so that no TTL starts before its row exists.
	now := t.clock.now()
	for key, ttl := range all {
		t.track(key, now+ttl).scan = t.scans
	}
	for key, e := range t.entries {
		if e.scan != t.scans && !e.expiring() {
			delete(t.entries, key)
			heap.Remove(&t.queue, e.position)
		}
	}
	return len(t.entries)
}

// update is like scan, but takes only the keys that were added or removed; see [Source.Changes].
func (t runner[K]) update(changes iter.Seq2[K, time.Duration]) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.clock.now()
	for key, ttl := range changes {
		if ttl > 0 {
			t.track(key, now+ttl)
		} else if e := t.entries[key]; e != nil && !e.expiring() {
			delete(t.entries, key)
			heap.Remove(&t.queue, e.position)
		}
	}
}

// advance marks the keys whose deadline has passed as expiring, and returns them. It also returns
// the time until it should be called again, or zero if no deadline remains.
func (t runner[K]) advance() (due []K, next time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.clock.now()
	for len(t.queue) > 0 && t.queue[0].deadline <= now {
		due = append(due, heap.Pop(&t.queue).(*entry[K]).key)
	}
	switch {
	case len(t.queue) == 0:
		return due, 0
	case !t.clock.running:
		return due, tick
	}
	return due, min(tick, max(minWait, t.queue[0].deadline-now))
}

// track returns the entry of a key, and creates it with the given deadline if necessary. The caller
// must hold t.mu.
func (t *Tracker[K]) track(key K, deadline time.Duration) *entry[K] {
	e := t.entries[key]
	if e == nil {
		e = &entry[K]{key: key, deadline: deadline}
		t.entries[key] = e
		heap.Push(&t.queue, e)
	}
	return e
}

func (t *Tracker[K]) running() bool { return t.term != nil && t.term.Err() == nil }

func (t runner[K]) reset(term context.Context, serving func() bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.term, t.entries, t.queue = term, map[K]*entry[K]{}, nil
	t.rescan, t.clock = make(chan struct{}), clock{serving: serving}
}
