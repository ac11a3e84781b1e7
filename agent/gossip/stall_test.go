package gossip

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// maxAttempts is the maximum number of times that a scenario runs if it keeps failing while this
// process gets no CPU time.
const maxAttempts = 3

// lastStall is when the latest stall of this process ended, in Unix nanoseconds.
var lastStall atomic.Int64

// watchStalls starts recording when this process gets no CPU time for 100 ms.
var watchStalls = sync.OnceFunc(func() {
	go func() {
		last := time.Now()
		for range time.Tick(10 * time.Millisecond) {
			now := time.Now()
			if now.Sub(last) > 100*time.Millisecond {
				lastStall.Store(now.UnixNano())
			}
			last = now
		}
	}()
})

func stalledSince(t time.Time) bool { return lastStall.Load() >= t.UnixNano() }

// attempt is one run of a scenario, with its own cleanup.
type attempt struct {
	testing.TB
	cleanups []func()
}

func (a *attempt) Cleanup(f func()) { a.cleanups = append(a.cleanups, f) }

// violation is the panic value with which wrong ends an attempt.
type violation string

// run returns the violation that ended the scenario, if any.
func (a *attempt) run(scenario func(testing.TB)) (v violation) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case violation:
			v = p
		default:
			panic(p)
		}
	}()
	scenario(a)
	return ""
}

func (a *attempt) close() {
	for _, f := range slices.Backward(a.cleanups) {
		f()
	}
	a.cleanups = nil
}

// retryAfterStall runs a scenario that requires timely replies. Members of a stalled
// process rightly suspect each other, so a violation during a stall restarts the scenario.
// A violation without a stall, or in the last attempt, fails the test.
func retryAfterStall(t testing.TB, scenario func(testing.TB)) {
	t.Helper()
	a := &attempt{TB: t}
	t.Cleanup(a.close)
	for n := 1; ; n++ {
		begun := time.Now()
		v := a.run(scenario)
		if v == "" {
			return
		}
		if n == maxAttempts || !stalledSince(begun) {
			t.Fatalf("attempt %d: %s", n, v)
		}
		t.Logf("retrying after a stall: %s", v)
		a.close()
	}
}

// wrong reports a violation that a stall could explain. Outside retryAfterStall it fails
// the test. It must be called on the test's goroutine.
func (n *node) wrong(format string, args ...any) {
	n.t.Helper()
	if _, ok := n.t.(*attempt); ok {
		panic(violation(fmt.Sprintf(format, args...)))
	}
	n.t.Fatalf(format, args...)
}
