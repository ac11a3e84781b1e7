package clientcache

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/limit/cache/cachetest"
	"github.com/muster-sd/muster/internal/mvcc"
)

// tellingLookup is a fake Reader that behaves like servers with the state that the test sets.
type tellingLookup struct {
	mu      sync.Mutex
	asked   int
	index   uint64
	entries map[string]int // how many instances a service has
	contact time.Duration  // time since the server's last contact with a leader
	err     error          // set while no server can be reached
	changed chan struct{}  // closed when any of the fields above changes
}

func (l *tellingLookup) set(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
	l.index++
	close(l.changed)
	l.changed = make(chan struct{})
}

// times returns the number of reads so far.
func (l *tellingLookup) times() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.asked
}

// heldAnswers returns the number of entries in the cache.
func heldAnswers(r *Cache) int {
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.entries)
}

func (l *tellingLookup) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	timer := time.NewTimer(o.Wait)
	defer timer.Stop()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.asked++
	for o.Index > 0 && l.err == nil && l.index <= o.Index {
		changed := l.changed
		l.mu.Unlock()
		late := false
		select {
		case <-changed:
		case <-timer.C:
			late = true
		case <-ctx.Done():
			l.mu.Lock()
			return nil, mvcc.Meta{}, ctx.Err()
		}
		l.mu.Lock()
		if late {
			break
		}
	}
	if o.MaxStale > 0 && l.contact > o.MaxStale && l.err == nil {
		return nil, mvcc.Meta{}, &mvcc.Error{Code: mvcc.NoLeader, Text: "the server knows no leader"}
	}
	return make([]health.Entry, l.entries[q.(*health.ServiceQuery).Service]), mvcc.Meta{Index: l.index, KnownLeader: l.contact == 0, LastContact: l.contact, Mode: mvcc.Stale}, l.err
}

// remember runs a test with a new cache, whose fake servers have one instance of "web".
func remember(t *testing.T, test func(t *testing.T, l *tellingLookup, r *Cache)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		l := &tellingLookup{index: 1, entries: map[string]int{"web": 1}, changed: make(chan struct{})}
		test(t, l, New(ctx, l, Servers{}, &Counts{}, Config{Members: steadyAgent{}, Caches: cachetest.Pool()}))
		cancel()
		synctest.Wait()
	})
}

// recalls reads a service through the cache with most as its MaxStale, and returns the number of
// instances.
func recalls(t *testing.T, r *Cache, service string, most time.Duration) (int, mvcc.Meta, error) {
	t.Helper()
	synctest.Wait()
	value, meta, err := r.Read(t.Context(), mvcc.ReadOptions{Mode: mvcc.Stale, MaxStale: most}, &health.ServiceQuery{Service: service})
	entries, _ := value.([]health.Entry)
	return len(entries), meta, err
}

func TestCachedAnswersFollowChanges(t *testing.T) {
	remember(t, func(t *testing.T, l *tellingLookup, r *Cache) {
		for i := range 5 {
			l.set(func() { l.entries["web"] = i })
			for range 10 {
				if n, meta, err := recalls(t, r, "web", 0); n != i || err != nil || !meta.KnownLeader {
					t.Errorf("it has %d instances, want %d: %+v %v", n, i, meta, err)
				}
			}
		}
		if asked := l.times(); asked > 10 {
			t.Errorf("the servers were asked %d times", asked)
		}
		// An entry that no client reads is eventually removed from the cache.
		time.Sleep(followFor + followWait + time.Second)
		synctest.Wait()
		if heldAnswers(r) != 0 {
			t.Errorf("%d answers are kept", heldAnswers(r))
		}
	})
}

func TestCachedAnswersOutliveTheServers(t *testing.T) {
	remember(t, func(t *testing.T, l *tellingLookup, r *Cache) {
		if n, _, err := recalls(t, r, "web", time.Hour); n != 1 || err != nil {
			t.Fatal(n, err)
		}
		l.set(func() { l.err = &mvcc.Error{Code: mvcc.NoLeader, Text: "none"} })
		time.Sleep(time.Minute)
		if n, meta, err := recalls(t, r, "web", time.Hour); n != 1 || err != nil || meta.KnownLeader || meta.LastContact < time.Minute {
			t.Errorf("after a minute: %d %+v %v", n, meta, err)
		}
		if n, _, err := recalls(t, r, "new", time.Hour); mvcc.CodeOf(err) != mvcc.NoLeader {
			t.Errorf("what was never asked for: %d %v", n, err)
		}
		if _, _, err := recalls(t, r, "web", 30*time.Second); mvcc.CodeOf(err) != mvcc.NoLeader || !strings.Contains(err.Error(), "1m0s old") {
			t.Errorf("after a minute, when half of it is the limit: %v", err)
		}
		l.set(func() { l.err, l.entries["web"] = nil, 2 })
		time.Sleep(2 * followRetry)
		if n, meta, err := recalls(t, r, "web", time.Hour); n != 2 || err != nil || !meta.KnownLeader {
			t.Errorf("when they are back: %d %+v %v", n, meta, err)
		}
	})
}

// A cached result is dropped as soon as a server denies its token, and does not reappear during a
// later outage.
func TestCachedAnswersEndWithTheToken(t *testing.T) {
	remember(t, func(t *testing.T, l *tellingLookup, r *Cache) {
		if n, _, err := recalls(t, r, "web", time.Hour); n != 1 || err != nil {
			t.Fatal(n, err)
		}
		l.set(func() { l.err = &mvcc.Error{Code: mvcc.Denied, Text: "ACL not found"} })
		if n, _, err := recalls(t, r, "web", time.Hour); n != 0 || mvcc.CodeOf(err) != mvcc.Denied {
			t.Errorf("with a token that was deleted: %d %v", n, err)
		}
		l.set(func() { l.err = &mvcc.Error{Code: mvcc.NoLeader, Text: "none"} })
		if n, _, err := recalls(t, r, "web", time.Hour); n != 0 || mvcc.CodeOf(err) != mvcc.NoLeader {
			t.Errorf("when the servers have gone, too: %d %v", n, err)
		}
	})
}

// A server that has lost contact with its leader cannot confirm that a result is current, so the
// reader's MaxStale still applies.
func TestCachedAnswersKeepTheirBound(t *testing.T) {
	const most = 10 * time.Second
	remember(t, func(t *testing.T, l *tellingLookup, r *Cache) {
		for range 100 {
			time.Sleep(time.Second)
			if n, _, err := recalls(t, r, "web", most); n != 1 || err != nil {
				t.Fatal(n, err)
			}
		}
		if asked := l.times(); asked > 100/5+5 {
			t.Errorf("the servers were asked %d times in 100 s", asked)
		}
		// The leader fails, but the server that serves the blocking query does not report that by
		// itself.
		l.mu.Lock()
		l.contact = time.Hour
		l.mu.Unlock()
		failed := -1
		for i := range 20 {
			time.Sleep(time.Second)
			if _, _, err := recalls(t, r, "web", most); mvcc.CodeOf(err) == mvcc.NoLeader {
				failed = i
				break
			}
		}
		if failed < 0 || time.Duration(failed)*time.Second > most {
			t.Errorf("it answered from the past for %d s", failed)
		}
		// A read without a MaxStale still gets the cached result, however old it is.
		if n, meta, err := recalls(t, r, "web", 0); n != 1 || err != nil || meta.KnownLeader {
			t.Errorf("without a bound: %d %+v %v", n, meta, err)
		}
	})
}

func TestCachedAnswersAreBounded(t *testing.T) {
	remember(t, func(t *testing.T, l *tellingLookup, r *Cache) {
		for i := range maxFollowed + 10 {
			if _, _, err := recalls(t, r, fmt.Sprintf("no-%d", i), 0); err != nil {
				t.Fatal(err)
			}
		}
		if heldAnswers(r) != maxFollowed {
			t.Errorf("%d answers are kept, want %d", heldAnswers(r), maxFollowed)
		}
		time.Sleep(2*emptyIdleTimeout + time.Second)
		synctest.Wait()
		if heldAnswers(r) != 0 {
			t.Errorf("of what is not there, %d answers are kept", heldAnswers(r))
		}
		if _, _, err := recalls(t, r, strings.Repeat("x", maxKeyBytes), 0); err != nil || heldAnswers(r) != 0 {
			t.Errorf("a name that is too long is kept, or not answered: %v", err)
		}
	})
}

// largeResults returns the same large value for every query.
type largeResults struct{ value string }

func (l largeResults) Read(ctx context.Context, o mvcc.ReadOptions, _ any) (any, mvcc.Meta, error) {
	if o.Index > 0 {
		<-ctx.Done()
	}
	return l.value, mvcc.Meta{Index: 1}, ctx.Err()
}

func TestCopiesAreBoundedInBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const fit = 64
		ctx, cancel := context.WithCancel(t.Context())
		from := largeResults{strings.Repeat("x", maxFollowedBytes/fit)}
		c := New(ctx, from, Servers{}, &Counts{}, Config{Members: steadyAgent{}, Caches: cachetest.Pool()})
		for i := range 2 * fit {
			value, _, err := c.Read(ctx, mvcc.ReadOptions{Mode: mvcc.Stale}, &health.ServiceQuery{Service: fmt.Sprint(i)})
			if err != nil || value != from.value {
				t.Errorf("read %d did not return the value: %v", i, err)
			}
		}
		if n := heldAnswers(c); n != fit {
			t.Errorf("%d results are cached, want %d", n, fit)
		}
		cancel()
		synctest.Wait()
		if n := c.bytes.Load(); n != 0 {
			t.Errorf("%d bytes are still accounted for", n)
		}
	})
}

// A cached result must not be replaced by an older one. Here, the only server that is still
// reachable lost its quorum before the cached result was read.
func TestCachedAnswersDoNotGoBackInTime(t *testing.T) {
	remember(t, func(t *testing.T, l *tellingLookup, r *Cache) {
		l.set(func() { l.index, l.entries["web"] = 10, 2 })
		_, _, _ = recalls(t, r, "web", 0)
		l.set(func() { l.index, l.entries["web"], l.contact = 5, 1, time.Hour })
		time.Sleep(followWait + time.Second)
		if n, meta, err := recalls(t, r, "web", 0); n != 2 || err != nil || meta.KnownLeader {
			t.Errorf("got %d instances, %+v, %v", n, meta, err)
		}
	})
}

func TestCachedAnswersNoticeThatTheLeaderIsBack(t *testing.T) {
	remember(t, func(t *testing.T, l *tellingLookup, r *Cache) {
		l.set(func() { l.contact = time.Minute })
		_, _, _ = recalls(t, r, "web", 0)
		synctest.Wait()
		l.mu.Lock()
		l.contact = 0 // without a change of the index
		l.mu.Unlock()
		time.Sleep(laggingFollowWait)
		if _, meta, err := recalls(t, r, "web", 0); !meta.KnownLeader || err != nil {
			t.Errorf("got %+v, %v", meta, err)
		}
	})
}
