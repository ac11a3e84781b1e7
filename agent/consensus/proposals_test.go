package consensus

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/internal/attempt"
	"github.com/muster-sd/muster/internal/mvcc"
)

// slowLeader is a single server whose appends take time. It records the commands that it applies.
type slowLeader struct {
	*Node
	syncTime, measureTime atomic.Int64

	mu      sync.Mutex
	applied []string
	syncs   int
}

func withSlowLeader(t *testing.T, test func(t *testing.T, l *slowLeader)) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		l, cfg := new(slowLeader), alone(dir, new(counter))
		cfg.Faults.Space = func() { time.Sleep(time.Duration(l.measureTime.Load())) }
		cfg.Faults.Log = func() error {
			time.Sleep(time.Duration(l.syncTime.Load()))
			l.mu.Lock()
			defer l.mu.Unlock()
			l.syncs++
			return nil
		}
		cfg.Faults.Apply = func(logs []*raft.Log) {
			l.mu.Lock()
			defer l.mu.Unlock()
			for _, entry := range logs {
				if entry.Type == raft.LogCommand {
					l.applied = append(l.applied, string(entry.Data))
				}
			}
		}
		l.Node = open(t, cfg)
		defer stop(t, l.Node)
		bootstrap(t, l.Node)
		test(t, l)
		l.syncTime.Store(0)
	})
}

func (l *slowLeader) commands() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.applied)
}

func (l *slowLeader) has(command uint64) bool {
	return slices.Contains(l.commands(), string(number(command)))
}

// start starts a write, and returns when that write waits.
func (l *slowLeader) start(ctx context.Context, command uint64, o ApplyOptions) <-chan outcomeOf {
	defer synctest.Wait()
	return begin(func() error { _, err := l.Apply(ctx, number(command), o); return err })
}

// Commands enter the log in the order of their admission, even if their callers have given up.
func TestRoundsKeepTheOrder(t *testing.T) {
	withSlowLeader(t, func(t *testing.T, l *slowLeader) {
		l.syncTime.Store(int64(100 * time.Millisecond))
		var want []string
		before := l.syncs
		for command := range uint64(3 * maxRound) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if l.start(ctx, command, ApplyOptions{}); command%2 == 0 {
				cancel()
			}
			want = append(want, string(number(command)))
		}
		time.Sleep(time.Second)
		if got := l.commands(); !slices.Equal(got, want) || l.syncs-before > 7 {
			t.Errorf("after %d syncs, the log has %x", l.syncs-before, got)
		}
	})
}

func TestRoundsKeepTheTerm(t *testing.T) {
	withSlowLeader(t, func(t *testing.T, l *slowLeader) {
		term := l.raft.CurrentTerm()
		other, current := <-l.start(t.Context(), 1, ApplyOptions{Term: term - 1}), <-l.start(t.Context(), 2, ApplyOptions{Term: term})
		if !errors.Is(other.err, ErrNotLeader) || l.has(1) || current.err != nil {
			t.Errorf("another term: %v; the current term: %v; the log has %x", other.err, current.err, l.commands())
		}
	})
}

// backlog starts more writes than the server can store within QueueTimeout.
func (l *slowLeader) backlog(t *testing.T) {
	l.syncTime.Store(int64(time.Second))
	for range 3 * maxRound {
		l.start(t.Context(), 0, ApplyOptions{})
	}
}

// After WaitOverdue, no command whose client may have received an error can still take effect. That
// also holds if a later such command is withdrawn first.
func TestWaitOverdue(t *testing.T) {
	for _, cause := range []string{"abandoned", "expired"} {
		withSlowLeader(t, func(t *testing.T, l *slowLeader) {
			l.backlog(t)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var o ApplyOptions
			if cause == "expired" {
				o.Attempt.Expiry = attempt.Now().Add(100 * time.Millisecond)
			}
			l.start(ctx, 7, o)
			l.start(ctx, 8, o)
			if cause == "abandoned" {
				cancel()
			}
			time.Sleep(200 * time.Millisecond)
			waited := begin(func() error { return l.WaitOverdue(t.Context()) })
			synctest.Wait()
			pending := l.proposals.pending()
			pending[len(pending)-1].late.Reset(0)
			if o := <-waited; o.err != nil || !l.has(7) || l.has(8) {
				t.Errorf("%s: got %v after %v; the first command is applied: %t, the withdrawn one: %t", cause, o.err, o.took, l.has(7), l.has(8))
			}
		})
	}
}

// A command that is refused as busy never takes effect.
func TestWithdrawal(t *testing.T) {
	withSlowLeader(t, func(t *testing.T, l *slowLeader) {
		for range 3 {
			l.backlog(t)
		}
		o := <-l.start(t.Context(), 7, ApplyOptions{})
		time.Sleep(time.Minute)
		if !errors.Is(o.err, ErrBusy) || errors.Is(o.err, ErrUncertain) || o.took != QueueTimeout || l.has(7) || !l.gate.empty() {
			t.Errorf("got %v after %v; applied: %t; %d bytes in flight", o.err, o.took, l.has(7), l.gate.bytesInFlight())
		}
	})
}

// A command whose client gives up during the measurement of the free space must not be appended.
func TestGoneDuringMeasurement(t *testing.T) {
	for _, want := range []error{context.Canceled, mvcc.ErrExpired} {
		withSlowLeader(t, func(t *testing.T, l *slowLeader) {
			time.Sleep(2500 * time.Millisecond) // until the last measurement is outdated
			l.measureTime.Store(int64(800 * time.Millisecond))
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var options ApplyOptions
			if want == mvcc.ErrExpired {
				options.Attempt.Expiry = attempt.Now().Add(100 * time.Millisecond)
			} else {
				time.AfterFunc(100*time.Millisecond, cancel)
			}
			o := <-l.start(ctx, 7, options)
			l.measureTime.Store(0)
			time.Sleep(5 * time.Second)
			if !errors.Is(o.err, want) || l.has(7) || !l.gate.empty() {
				t.Errorf("got %v after %v, want %v; applied: %t", o.err, o.took, want, l.has(7))
			}
		})
	}
}

// A leader that resumes after a hang serves only when the commands from before the hang are complete.
// One of them may expire a session that the leader would otherwise renew.
func TestBarrierFollowsQueuedCommands(t *testing.T) {
	withSlowLeader(t, func(t *testing.T, l *slowLeader) {
		l.syncTime.Store(int64(HangLimit + time.Second))
		l.start(t.Context(), 0, ApplyOptions{})
		l.syncTime.Store(int64(5 * time.Millisecond))
		for range 600 {
			l.start(t.Context(), 0, ApplyOptions{})
		}
		for time.Sleep(HangLimit + 500*time.Millisecond); !l.Leading(); {
			time.Sleep(time.Millisecond)
		}
		if applied := len(l.commands()); applied != 601 {
			t.Errorf("the server leads again after %d of 601 commands", applied)
		}
	})
}

// Raft accepts a command after its shutdown if its queue has room, and never completes that command.
func TestQueuedFuturesEndAtShutdown(t *testing.T) {
	withSlowLeader(t, func(t *testing.T, l *slowLeader) {
		stop(t, l.Node)
		for range 50 {
			if _, err := l.result(l.raft.ApplyLog(raft.Log{}, 0)); !errors.Is(err, ErrStopped) {
				t.Fatal(err)
			}
		}
	})
}
