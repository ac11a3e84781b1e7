package sharednode

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
)

func TestSlotCount(t *testing.T) {
	for _, c := range []struct {
		files  uint64
		memory int64
		want   int
	}{{0, 0, 4096}, {1024, 1 << 40, 128}, {1 << 20, 256 << 20, 256}, {1, 1, 4}} {
		if got := slotCount(c.files, c.memory); got != c.want {
			t.Errorf("%d files and %d bytes give %d slots, want %d", c.files, c.memory, got, c.want)
		}
	}
}

// slotLoad is a pool of 16 slots, to which a test adds simulated runs of given durations.
type slotLoad struct {
	*slots
	ctx     context.Context
	running atomic.Int64
}

func withSlots(t *testing.T, test func(*testing.T, *slotLoad)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		l := &slotLoad{slots: newSlots(16), ctx: ctx}
		test(t, l)
		cancel()
		synctest.Wait()
		for _, lane := range []*lane{&l.quick, &l.slow} {
			if len(lane.running)+lane.waiting.Len()+len(lane.shares)+len(lane.ranking) != 0 {
				t.Errorf("a lane is not empty at the end: %+v", lane)
			}
		}
	})
}

// start adds a run that takes the given time. The returned channel is closed when the run has
// completed without an interruption.
func (l *slotLoad) start(service string, weight int, length time.Duration) <-chan struct{} {
	done := make(chan struct{})
	context.AfterFunc(l.ctx, l.add(&run{ctx: l.ctx, service: service, weight: weight, timeout: length, do: func(ctx context.Context) bool {
		l.running.Add(1)
		defer l.running.Add(-1)
		finished := backoff.Sleep(ctx, length)
		if finished {
			close(done)
		}
		return finished
	}}))
	return done
}

func expectWithin(t *testing.T, what string, done <-chan struct{}, limit time.Duration) {
	t.Helper()
	select {
	case <-done:
	case <-time.After(limit):
		t.Fatalf("%s has no result after %v", what, limit)
	}
}

func TestHungTargetsDelayNoOtherService(t *testing.T) {
	for name, c := range map[string]struct {
		services, weight int
		timeout          time.Duration
	}{
		"one service":                     {1, 1, 30 * time.Second},
		"four services":                   {4, 1, 30 * time.Second},
		"many services with long timeout": {400, longWeight, time.Hour},
		"many critical services":          {400, silentWeight, 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withSlots(t, func(t *testing.T, l *slotLoad) {
				var hung []<-chan struct{}
				for i := range 400 {
					hung = append(hung, l.start(fmt.Sprint(i%c.services), c.weight, c.timeout))
				}
				if synctest.Wait(); l.running.Load() != 16 {
					t.Fatalf("%d runs in 16 slots", l.running.Load())
				}
				for range 10 {
					for range 20 {
						l.start("web", 1, time.Millisecond)
					}
					expectWithin(t, "a quick check", l.start("web", 1, time.Millisecond), 1100*time.Millisecond)
					expectWithin(t, "a check that times out", l.start("web", 1, 10*time.Second), 11100*time.Millisecond)
					if synctest.Wait(); l.running.Load() > 16 {
						t.Fatalf("%d runs in 16 slots", l.running.Load())
					}
				}
				for _, done := range hung {
					expectWithin(t, "a hung check", done, 40*c.timeout)
				}
			})
		})
	}
}

func TestHeavyRunsDoNotWaitForever(t *testing.T) {
	withSlots(t, func(t *testing.T, l *slotLoad) {
		busy := func(count int) {
			for i := range count {
				l.start(fmt.Sprint(i), 1, 100*time.Millisecond)
			}
		}
		busy(32)
		recovered := l.start("web", silentWeight, time.Millisecond)
		busy(1000)
		expectWithin(t, "a check that has recovered", recovered, 2*oldestEvery)
	})
}

// fillSlowLane fills all 12 slots of the slow lane with runs that hang for an hour, spread over the
// given number of services.
func (l *slotLoad) fillSlowLane(services int) {
	for i := range l.slow.size {
		l.start(fmt.Sprint(i%services), longWeight, time.Hour)
	}
	time.Sleep(2 * quickTime)
}

func TestInterruptedRunFindsRecoveredTarget(t *testing.T) {
	withSlots(t, func(t *testing.T, l *slotLoad) {
		l.fillSlowLane(3)
		done, recovery := make(chan struct{}), time.Now().Add(time.Second)
		context.AfterFunc(l.ctx, l.add(&run{ctx: l.ctx, service: "web", weight: silentWeight, timeout: 10 * time.Second, do: func(ctx context.Context) bool {
			if time.Now().Before(recovery) {
				<-ctx.Done()
				return false
			}
			close(done)
			return true
		}}))
		expectWithin(t, "a check that has recovered", done, 11*time.Second)
	})
}

func TestLongTimeoutsGiveWay(t *testing.T) {
	for _, timeout := range []time.Duration{10 * time.Second, time.Minute} {
		withSlots(t, func(t *testing.T, l *slotLoad) {
			l.fillSlowLane(12)
			expectWithin(t, "a heavy run", l.start("db", silentWeight, timeout), maxProbeTime+2*timeout)
		})
	}
}

func TestSimultaneousTimeoutsAmongLongOnes(t *testing.T) {
	withSlots(t, func(t *testing.T, l *slotLoad) {
		l.fillSlowLane(12)
		time.Sleep(maxProbeTime)
		var runs []<-chan struct{}
		for range 4 {
			runs = append(runs, l.start("web", 1, 10*time.Second))
		}
		time.Sleep(10 * time.Second)
		for _, done := range runs {
			expectWithin(t, "a check that times out", done, quickTime)
		}
	})
}

func TestShortTimeoutsLeaveRoomForLongOnes(t *testing.T) {
	withSlots(t, func(t *testing.T, l *slotLoad) {
		done := l.start("db", longWeight, time.Minute)
		for range 400 {
			l.start("web", 1, 10*time.Second)
		}
		expectWithin(t, "a check with a long timeout", done, time.Minute+quickTime)
	})
}
