package deadline

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/internal/mvcc"
)

const (
	ttl      = 2 * time.Second
	lateness = 250 * time.Millisecond
)

// table is a set of leases with a tracker.
type table struct {
	Tracker[int]
	t       *testing.T
	failing atomic.Bool
	lapsed  atomic.Bool // set while the leader's lease has lapsed
	resign  func()

	lock sync.Mutex
	rows map[int]time.Duration
	// restored holds rows that a restore brings back as soon as they have expired.
	restored map[int]time.Duration
	changed  chan struct{}
}

func (b *table) change(f func()) {
	b.lock.Lock()
	defer b.lock.Unlock()
	f()
	close(b.changed)
	b.changed = make(chan struct{})
}

func (b *table) all(w *mvcc.Watch) iter.Seq2[int, time.Duration] {
	b.lock.Lock()
	defer b.lock.Unlock()
	w.Add(b.changed)
	return maps.All(maps.Clone(b.rows))
}

func (b *table) expire(_ context.Context, keys []int) error {
	if b.failing.Load() {
		return errors.New("no quorum")
	}
	b.change(func() {
		for _, key := range keys {
			if b.rows[key] == 0 || len(keys) > maxBatch {
				b.t.Errorf("unexpected expiry of key %d in a batch of %d", key, len(keys))
			}
			if delete(b.rows, key); b.restored[key] > 0 {
				b.rows[key], b.restored = b.restored[key], nil
			}
		}
	})
	return nil
}

func (b *table) lead() {
	ctx, cancel := context.WithCancel(b.t.Context())
	go Run(ctx, &b.Tracker, Source[int]{All: b.all, Expire: b.expire, Serving: func() bool { return !b.lapsed.Load() }, Logger: slog.New(slog.DiscardHandler)})
	b.resign = func() { cancel(); synctest.Wait() }
}

// after advances the fake clock and checks the number of rows.
func (b *table) after(d time.Duration, want int) {
	b.t.Helper()
	time.Sleep(d)
	if got := len(maps.Collect(b.all(nil))); got != want {
		b.t.Fatalf("%d rows remain, want %d", got, want)
	}
}

func TestTracker(t *testing.T) {
	const rows = 2*maxBatch + 1
	for name, test := range map[string]func(*table){
		"expires after one TTL": func(b *table) {
			b.after(ttl-1, rows)
			b.after(lateness, 0)
		},
		"renewal": func(b *table) {
			b.after(ttl/2, rows)
			if left := b.Remaining(7, ttl); left != ttl/2 || !b.Renew(7, ttl) {
				b.t.Fatalf("cannot renew with %v left", left)
			}
			b.after(ttl-1, 1)
			b.after(lateness, 0)
		},
		"an untracked key has its full TTL": func(b *table) {
			if left := b.Remaining(rows, ttl); left != ttl {
				b.t.Errorf("%v left", left)
			}
		},
		"a former leader tracks nothing": func(b *table) {
			b.resign()
			if !b.Renew(7, ttl) || b.Len() != 0 {
				b.t.Errorf("the renewal failed, or left %d keys", b.Len())
			}
		},
		"revoked keys do not expire": func(b *table) {
			b.after(ttl/2, rows)
			b.change(func() { delete(b.rows, 7) })
			b.after(ttl, 0)
		},
		"a failed expiry is final and is retried": func(b *table) {
			b.failing.Store(true)
			b.after(2*ttl, rows)
			if b.Renew(7, ttl) || b.Remaining(7, ttl) != 0 {
				b.t.Error("an expiring key was renewed")
			}
			b.failing.Store(false)
			b.after(lateness, 0)
		},
		"a new term discards earlier decisions": func(b *table) {
			b.failing.Store(true)
			b.after(2*ttl, rows)
			b.resign()
			b.failing.Store(false)
			b.lead()
			b.after(ttl-1, rows)
			b.after(lateness, 0)
		},
		"a stall adds only its length": func(b *table) {
			b.after(ttl/2, rows)
			synctest.Wait()
			b.mu.Lock()
			b.clock.read = b.clock.read.Add(-time.Minute)
			b.mu.Unlock()
			b.after(ttl/2-maxStep-1, rows)
			b.after(maxStep+lateness, 0)
		},
		"time without the leader lease does not count": func(b *table) {
			b.after(ttl/2, rows)
			b.lapsed.Store(true)
			b.after(time.Minute, rows)
			b.lapsed.Store(false)
			b.after(ttl/2-tick-1, rows)
			b.after(tick+lateness, 0)
		},
		"a key that comes back at once expires again": func(b *table) {
			b.failing.Store(true)
			b.after(2*ttl, rows)
			b.change(func() { b.restored = map[int]time.Duration{7: ttl} })
			b.failing.Store(false)
			b.after(lateness, 1)
			if !b.Renew(7, ttl) {
				b.t.Error("the restored key cannot be renewed")
			}
			b.after(ttl+lateness, 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &table{t: t, rows: map[int]time.Duration{}, changed: make(chan struct{})}
				b.lead()
				b.after(time.Hour, 0)
				b.change(func() {
					for key := range rows {
						b.rows[key] = ttl
					}
				})
				test(b)
			})
		})
	}
}

func TestTrackerAppliesChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker := runner[string]{new(Tracker[string])}
		tracker.reset(t.Context(), func() bool { return true })
		expect := func(after time.Duration, want ...string) {
			t.Helper()
			time.Sleep(after)
			if due, _ := tracker.advance(); !slices.Equal(due, want) {
				t.Fatalf("%q are due, want %q", due, want)
			}
		}
		tracker.update(maps.All(map[string]time.Duration{"kept": tick, "removed": tick}))
		expect(tick - 1)
		tracker.update(maps.All(map[string]time.Duration{"removed": 0, "unknown": 0}))
		expect(1, "kept")
		tracker.update(maps.All(map[string]time.Duration{"kept": 0}))
		if tracker.Renew("kept", tick) {
			t.Error("a key was renewed while its expiry was proposed")
		}
	})
}

// The clock counts an interval only if the leader was serving at both of its ends, because the
// leader's lease can have lapsed at any time in between.
func TestClockCountsOnlyWholeIntervalsOfService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var serving bool
		c := clock{serving: func() bool { return serving }}
		var got []time.Duration
		for _, serving = range []bool{true, true, false, false, true, true} {
			time.Sleep(tick)
			got = append(got, c.now())
		}
		if want := []time.Duration{0, tick, tick, tick, tick, 2 * tick}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
