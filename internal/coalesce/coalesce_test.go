package coalesce

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestCallersShareQuestions runs many callers in a loop. Each must get the result of a call to Ask
// that began after its own call, and Ask must be called far less often than Do.
func TestCallersShareQuestions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var clock, asked atomic.Int64
		g := &Group[int64]{Ask: func(context.Context) (int64, error) {
			asked.Add(1)
			now := clock.Add(1)
			time.Sleep(100 * time.Microsecond) // in virtual time
			return now, nil
		}}
		const who, times = 20, 50
		var group sync.WaitGroup
		for range who {
			group.Go(func() {
				for range times {
					before := clock.Add(1)
					got, err := g.Do(t.Context())
					if err != nil || got <= before {
						t.Errorf("an answer of %d to a question of %d, %v", got, before, err)
					}
					time.Sleep(10 * time.Microsecond)
				}
			})
		}
		group.Wait()
		// The very first caller gets its own call to Ask. The callers that arrive meanwhile share
		// all later calls.
		if n := asked.Load(); n > times+3 {
			t.Errorf("%d questions were put for %d who asked %d times", n, who, times)
		}
	})
}

// TestSingleCallerNeverWaits checks that sequential calls are not delayed, and use the caller's own
// context.
func TestSingleCallerNeverWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type key struct{}
		mine := context.WithValue(t.Context(), key{}, true)
		g := &Group[bool]{Ask: func(ctx context.Context) (bool, error) {
			time.Sleep(100 * time.Microsecond)
			return ctx.Value(key{}) != nil, nil
		}}
		began := time.Now()
		for range 10 {
			if own, err := g.Do(mine); err != nil || !own {
				t.Errorf("who is alone did not ask himself: %t, %v", own, err)
			}
		}
		if took := time.Since(began); took != time.Millisecond {
			t.Errorf("ten questions of 100 us each took %v", took)
		}
		if g.running {
			t.Error("somebody asks still")
		}
	})
}

// TestCallerThatGivesUp cancels the caller that is running Ask while others wait. Only that caller
// gets the error, and the others still get a result.
func TestCallerThatGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &Group[int]{Ask: func(ctx context.Context) (int, error) {
			select {
			case <-time.After(time.Millisecond):
				return 7, nil
			case <-ctx.Done():
				return 0, ctx.Err()
			}
		}}
		ctx, cancel := context.WithCancel(t.Context())
		var group sync.WaitGroup
		group.Go(func() {
			if _, err := g.Do(ctx); !errors.Is(err, context.Canceled) {
				t.Errorf("the one who went: %v", err)
			}
		})
		synctest.Wait()
		for range 3 {
			group.Go(func() {
				if n, err := g.Do(t.Context()); n != 7 || err != nil {
					t.Errorf("one who stayed: %d, %v", n, err)
				}
			})
		}
		gone, goes := context.WithCancel(t.Context())
		group.Go(func() {
			if _, err := g.Do(gone); !errors.Is(err, context.Canceled) {
				t.Errorf("another one who went: %v", err)
			}
		})
		synctest.Wait()
		cancel()
		goes()
		group.Wait()
		synctest.Wait()
		if g.running {
			t.Error("somebody asks still")
		}
	})
}

// TestQuestionWaitsForFew checks that a batch waits at most gatherTime, and for at most maxGathered
// callers.
func TestQuestionWaitsForFew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &Group[int]{Ask: func(context.Context) (int, error) { return 0, nil }}
		for _, c := range []struct {
			expected, come int
			want           time.Duration
		}{{5, 1, gatherTime}, {5, 5, 0}, {1000, maxGathered, 0}, {1000, maxGathered - 1, gatherTime}} {
			g.expected, g.ended = c.expected, time.Now()
			began := time.Now()
			var group sync.WaitGroup
			for range c.come {
				group.Go(func() {
					if _, err := g.Do(t.Context()); err != nil {
						t.Error(err)
					}
				})
			}
			group.Wait()
			if took := time.Since(began); took != c.want {
				t.Errorf("%d of %d waited %v, want %v", c.come, c.expected, took, c.want)
			}
			synctest.Wait()
		}
	})
}

// A shared request that nobody awaits must not delay later callers for as long as it likes.
func TestAbandonedRequestEnds(t *testing.T) {
	for name, c := range map[string]struct {
		timeouts []time.Duration // of the callers that share the slow request, which starts after 1 s
		ends     time.Duration
	}{
		"before it starts":    {[]time.Duration{time.Millisecond}, time.Second + abandonTime},
		"while it runs":       {[]time.Duration{2 * time.Second, 9 * time.Second}, 9*time.Second + abandonTime},
		"not while one waits": {[]time.Duration{2 * time.Second, 2 * time.Hour}, time.Second + time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			began, takes, ended := time.Now(), time.Second, make(chan time.Duration, 2)
			g := &Group[int]{Ask: func(ctx context.Context) (int, error) {
				select {
				case <-time.After(takes):
				case <-ctx.Done():
				}
				takes = time.Hour
				ended <- time.Since(began)
				return 0, nil
			}}
			var callers sync.WaitGroup
			callers.Go(func() { _, _ = g.Do(t.Context()) })
			synctest.Wait()
			for _, timeout := range c.timeouts {
				callers.Go(func() {
					ctx, cancel := context.WithTimeout(t.Context(), timeout)
					defer cancel()
					_, _ = g.Do(ctx)
				})
			}
			<-ended
			if got := (<-ended).Round(time.Second); got != c.ends {
				t.Errorf("abandoned %s: the request ended after %v, want %v", name, got, c.ends)
			}
			callers.Wait()
		})
	}
}
