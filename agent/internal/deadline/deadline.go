// Package deadline expires etcd leases and ZooKeeper sessions on the leader. Deadlines use the
// monotonic clock and are not replicated, so a renewal needs no log entry.
package deadline

import (
	"container/heap"
	"context"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/muster-sd/muster/kv/mvcc"
)

const (
	// tick is the interval between checks for new rows and passed deadlines.
	tick = 100 * time.Millisecond
	// stall is the delay of a tick that restarts all TTLs: a paused leader could not accept renewals.
	stall = 500 * time.Millisecond
	// scanPerRow spaces out the scans of a large table: one per second at 100,000 rows.
	scanPerRow = 10 * time.Microsecond
	// maxBatch is the number of keys that expire in one log entry.
	maxBatch = 256
)

// Source connects a [Tracker] to a table.
type Source[K comparable] struct {
	// All lists the current keys with their TTLs, and adds that list to the watch.
	All func(*mvcc.Watch) iter.Seq2[K, time.Duration]
	// Expire removes keys from the table. It must not forward them to another leader.
	Expire func(context.Context, []K) error
	Logger *slog.Logger
}

// Tracker holds a deadline for each key. The zero value is ready, and safe for concurrent use.
type Tracker[K comparable] struct {
	mu      sync.Mutex
	term    context.Context // of the current or last Run
	entries map[K]*entry[K]
	queue   queue[K] // the entries that are not expiring
	scans   uint64
}

// Renew restarts the TTL of a key. It returns false if the key is already expiring.
func (t *Tracker[K]) Renew(key K, ttl time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.running() {
		return true // Run starts with full TTLs
	}
	e := t.track(key, ttl)
	if e.expiring() {
		return false
	}
	e.ttl, e.deadline = ttl, time.Now().Add(ttl)
	heap.Fix(&t.queue, e.position)
	return true
}

// Remaining returns the time until a key expires, which is ttl if it is not tracked yet.
func (t *Tracker[K]) Remaining(key K, ttl time.Duration) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[key]; e != nil && t.running() {
		return max(0, time.Until(e.deadline))
	}
	return ttl
}

// Run gives every key its full TTL, and expires keys until ctx, the leadership term, is done.
func (t *Tracker[K]) Run(ctx context.Context, s Source[K]) {
	t.reset(ctx)
	defer t.reset(ctx)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	// Scans and proposals have their own goroutines, so that this loop is late only if the
	// process stalls.
	added, batches := make(chan struct{}, 1), make(chan []K)
	tasks.Go(func() { t.watch(ctx, s, added) })
	tasks.Go(func() { s.propose(ctx, batches) })
	defer close(batches)

	var pending []K
	for last := time.Now(); sleep(ctx, tick); {
		now := time.Now()
		due, idle := t.advance(now, now.Sub(last) > tick+stall)
		last, pending = now, append(pending, due...)
		if len(pending) > 0 {
			select {
			case batches <- pending:
				pending = nil
			default:
			}
		} else if idle {
			select {
			case <-added:
			case <-ctx.Done():
			}
			last = time.Now()
		}
	}
}

// propose expires each batch, and retries until the term ends.
func (s Source[K]) propose(ctx context.Context, batches <-chan []K) {
	for batch := range batches {
		for keys := range slices.Chunk(batch, maxBatch) {
			for attempt := 0; ctx.Err() == nil; attempt++ {
				err := s.Expire(ctx, keys)
				if err == nil {
					break
				}
				if sleep(ctx, tick) && attempt == 0 {
					s.Logger.Warn("cannot delete expired leases or sessions, will retry", "error", err)
				}
			}
		}
	}
}

// watch scans the table whenever it changes.
func (t *Tracker[K]) watch(ctx context.Context, s Source[K], added chan<- struct{}) {
	var w mvcc.Watch
	defer w.Reset()
	for {
		w.Reset()
		rows := t.scan(s, &w)
		select {
		case added <- struct{}{}:
		default:
		}
		if !sleep(ctx, max(tick, time.Duration(rows)*scanPerRow)) || !w.Wait(ctx, nil) {
			return
		}
	}
}

// scan starts the TTLs of new keys, forgets removed keys, and returns the number of keys.
func (t *Tracker[K]) scan(s Source[K], w *mvcc.Watch) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.scans++
	for key, ttl := range s.All(w) {
		t.track(key, ttl).scan = t.scans
	}
	for key, e := range t.entries {
		if e.scan == t.scans {
			continue
		}
		if delete(t.entries, key); !e.expiring() {
			heap.Remove(&t.queue, e.position)
		}
	}
	return len(t.entries)
}

// advance marks and returns the keys that are due, and reports whether no deadline remains.
func (t *Tracker[K]) advance(now time.Time, stalled bool) (due []K, idle bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if stalled {
		restart := time.Now()
		for _, e := range t.queue {
			e.deadline = restart.Add(e.ttl)
		}
		heap.Init(&t.queue)
	}
	for len(t.queue) > 0 && !t.queue[0].deadline.After(now) {
		due = append(due, heap.Pop(&t.queue).(*entry[K]).key)
	}
	return due, len(t.queue) == 0
}

// track returns the entry of a key, and creates it if necessary. The lock is held.
func (t *Tracker[K]) track(key K, ttl time.Duration) *entry[K] {
	e := t.entries[key]
	if e == nil {
		e = &entry[K]{key: key, ttl: ttl, deadline: time.Now().Add(ttl)}
		t.entries[key] = e
		heap.Push(&t.queue, e)
	}
	return e
}

func (t *Tracker[K]) running() bool { return t.term != nil && t.term.Err() == nil }

func (t *Tracker[K]) reset(term context.Context) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.term, t.entries, t.queue = term, map[K]*entry[K]{}, nil
}

// sleep reports whether d passed before ctx was done.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
