package check

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/sys/errno"
)

// slowStarter is the target of a TCP check. It records the runs, and accepts connections while up returns true.
type slowStarter struct {
	began time.Time
	up    func(since time.Duration) bool

	mu   sync.Mutex
	runs []time.Duration
}

func (s *slowStarter) dial(context.Context, string, string) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	since := time.Since(s.began).Round(time.Millisecond)
	if s.runs = append(s.runs, since); !s.up(since) {
		return nil, errno.Refused
	}
	conn, peer := net.Pipe()
	return conn, peer.Close()
}

// start runs a check of the target until the test ends. Its first run follows at once.
func (s *slowStarter) start(t *testing.T, d Definition, starting bool) *Runner {
	d.TCP, s.began = "192.0.2.1:80", time.Now()
	r, err := startCheck(d, Options{
		FirstWithin: 1, Starting: starting, Network: dialFunc(s.dial), Observer: observer{}, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Stop)
	return r
}

// seconds returns the times of the runs since the last call.
func (s *slowStarter) seconds() (all []int) {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, at := range s.runs {
		all = append(all, int(at/time.Second))
	}
	s.runs = nil
	return all
}

func never(time.Duration) bool { return false }

func from(start time.Duration) func(time.Duration) bool {
	return func(since time.Duration) bool { return since >= start }
}

func TestRetries(t *testing.T) {
	const year = 365 * 24 * time.Hour // keeps the first regular run out of the test
	for _, c := range []struct {
		about    string
		d        Definition
		starting bool
		up       func(time.Duration) bool
		observed time.Duration
		want     []int
	}{
		{"a target that listens", Definition{Interval: year}, true, from(0), 29 * time.Second, []int{0}},
		{"a target that starts late", Definition{Interval: year}, true, from(20 * time.Second), 56 * time.Second, []int{0, 1, 3, 7, 17, 27}},
		{"a target that is not starting", Definition{Interval: year}, false, never, 29 * time.Second, []int{0}},
		{"a short interval", Definition{Interval: 3 * time.Second}, true, never, 13 * time.Second, []int{0, 1, 3, 6, 9, 12}},
		{"an interval below the slow retry", Definition{Interval: 8 * time.Second}, true, never, 24 * time.Second, []int{0, 1, 3, 7, 15, 23}},
		{"several successes are required", Definition{Interval: year, SuccessBeforePassing: 3}, true, from(2 * time.Second), 34 * time.Second, []int{0, 1, 3, 4, 5}},
		{"successes after slow retries", Definition{Interval: year, SuccessBeforePassing: 3}, true, from(8 * time.Second), 48 * time.Second, []int{0, 1, 3, 7, 17, 18, 19}},
		{
			"a warning that stands for a failure", Definition{Interval: year, SuccessBeforePassing: 2, FailuresBeforeWarning: 1, FailuresBeforeCritical: 5}, true,
			func(since time.Duration) bool { return since == time.Second }, 19 * time.Second, []int{0, 1, 2, 4, 8, 18},
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			target := &slowStarter{up: c.up}
			target.start(t, c.d, c.starting)
			time.Sleep(c.observed)
			if got := target.seconds(); !slices.Equal(got, c.want) {
				t.Errorf("%s: runs at %v s, want %v", c.about, got, c.want)
			}
		})
	}
}

func TestRetriesEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target := &slowStarter{up: never}
		target.start(t, Definition{Interval: time.Hour}, true)
		time.Sleep(5*time.Minute + 10*time.Second)
		if got := target.seconds(); len(got) != 34 || got[33] != 307 {
			t.Errorf("runs at %v s, want 34 until 307 s", got)
		}
		time.Sleep(3 * time.Hour)
		if got := target.seconds(); len(got) < 3 || got[1]-got[0] != 3600 || got[2]-got[1] != 3600 {
			t.Errorf("later runs at %v s, want one per hour", got)
		}
	})
}

// While a check needs further successes, a single success must neither reset the retry delay nor
// extend the period of quick retries.
func TestRetriesOfAnAlternatingTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		up := true
		target := &slowStarter{up: func(time.Duration) bool { up = !up; return up }}
		target.start(t, Definition{Interval: time.Hour, SuccessBeforePassing: 2}, true)
		time.Sleep(35 * time.Second)
		if got, want := target.seconds(), []int{0, 1, 2, 4, 5, 9, 10, 20, 21, 31, 32}; !slices.Equal(got, want) {
			t.Errorf("runs at %v s, want %v", got, want)
		}
		time.Sleep(retryPeriod)
		target.seconds()
		time.Sleep(time.Hour)
		if got := target.seconds(); len(got) > 2 {
			t.Errorf("later runs at %v s, want one per hour", got)
		}
	})
}

func TestRetriesDoNotReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target := &slowStarter{up: func(since time.Duration) bool { return since == 0 }}
		target.start(t, Definition{Interval: time.Minute}, true)
		time.Sleep(3 * time.Minute)
		if got := target.seconds(); len(got) != 4 {
			t.Errorf("runs at %v s, want one per minute after the success", got)
		}
	})
}

func TestCommandsAreNotRetried(t *testing.T) {
	for _, d := range []Definition{
		{ScriptArgs: []string{"false"}},
		{ScriptArgs: []string{"false"}, DockerContainerID: "web"},
	} {
		synctest.Test(t, func(t *testing.T) {
			d.Interval = time.Hour
			runs, replaced := make(chan struct{}, 100), make(chan struct{})
			// The queue holds back the first run until a fake has replaced the command.
			queue := queueFunc(func(ctx context.Context, run func(context.Context) bool) func() {
				go func() { <-replaced; run(ctx) }()
				return func() {}
			})
			r, err := startCheck(d, Options{FirstWithin: 1, Starting: true, Observer: observer{}, Queue: queue})
			if err != nil {
				t.Fatal(err)
			}
			defer r.Stop()
			r.poll.probe = probeFunc(func(context.Context) (health.Status, string) { runs <- struct{}{}; return health.Critical, "" })
			close(replaced)
			time.Sleep(10 * time.Second)
			r.Restarting()
			time.Sleep(19 * time.Second)
			if len(runs) != 1 {
				t.Errorf("a %s check ran %d times, want once", d.Kind(), len(runs))
			}
		})
	}
}

func TestRestarting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target := &slowStarter{up: never}
		r := target.start(t, Definition{Interval: time.Hour}, false)
		time.Sleep(10 * time.Second)
		for range 80 { // a client that registers twice per second
			r.Restarting()
			time.Sleep(time.Second / 2)
		}
		if got, want := target.seconds(), []int{0, 11, 13, 17, 27, 37, 47}; !slices.Equal(got, want) {
			t.Errorf("runs at %v s, want %v", got, want)
		}
	})
}

func TestRestartingPostponesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := (&slowStarter{up: never}).start(t, Definition{Interval: time.Hour}, false)
		time.Sleep(time.Second)
		_, next := r.Schedule()
		time.Sleep(time.Until(next) - time.Millisecond)
		r.Restarting()
		if _, now := r.Schedule(); !now.Equal(next) {
			t.Errorf("the next run has moved from %v to %v", next, now)
		}
	})
}

// Checks that have started together do not keep running together.
func TestRegularRunsAreSpread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var runners []*Runner
		for range 1000 {
			runners = append(runners, (&slowStarter{up: from(2 * time.Second)}).start(t, Definition{Interval: 5 * time.Minute}, true))
		}
		time.Sleep(4 * time.Second)
		perSlot := map[string]int{}
		for _, r := range runners {
			last, next := r.Schedule()
			if wait := next.Sub(last); wait < 30*time.Second || wait >= 5*time.Minute {
				t.Fatalf("the first regular run follows after %v", wait)
			}
			perSlot[fmt.Sprint(next.Sub(last).Truncate(30*time.Second))]++
		}
		if len(perSlot) != 9 {
			t.Errorf("runs per half minute: %v, want some in each of nine", perSlot)
		}
	})
}
