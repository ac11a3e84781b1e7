package agentcmd

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"testing"
	"time"
)

func TestGCPercent(t *testing.T) {
	for _, test := range []struct {
		live uint64
		want int
	}{
		{0, 400}, {1 << 20, 400}, {16 << 20, 200}, {32 << 20, 100}, {64 << 20, 100}, {65 << 20, 90}, {80 << 20, 80}, {110 << 20, 50}, {128 << 20, 50},
		{160 << 20, 40}, {1 << 30, 40}, {1 << 45, 40},
	} {
		if got := gcPercent(test.live); got != test.want {
			t.Errorf("a heap of %d MiB may grow by %d%%, want %d%%", test.live>>20, got, test.want)
		}
	}
}

func TestGCPolicy(t *testing.T) {
	now, allocated := time.Now(), uint64(0)
	p := gcPolicy{quiet: true, since: now}
	for _, step := range []struct {
		name            string
		after           time.Duration
		liveMiB, newMiB uint64
		percent         int
		release         bool
	}{
		{"small and idle", time.Minute, 4, 10, defaultGCPercent, false},
		{"loading", time.Second, 40, 200, defaultGCPercent, false},
		{"a short pause", time.Second, 40, 0, defaultGCPercent, false},
		{"quiet", time.Second, 40, 1, quietGCPercent, true},
		{"a small burst", time.Millisecond, 40, 8, defaultGCPercent, false},
		{"quiet again", quietPeriod, 40, 0, quietGCPercent, false},
		{"light load", time.Minute, 40, 60, quietGCPercent, false},
	} {
		now, allocated = now.Add(step.after), allocated+step.newMiB<<20
		if percent, release := p.decide(now, step.liveMiB<<20, allocated); percent != step.percent || release != step.release {
			t.Errorf("%s: got %d%%, release %t; want %d%%, %t", step.name, percent, release, step.percent, step.release)
		}
	}
}

// The GC target percentage follows the heap as it grows and shrinks.
func TestCollectorFollowsTheHeap(t *testing.T) {
	t.Setenv("GOGC", "")
	before := debug.SetGCPercent(defaultGCPercent)
	t.Cleanup(func() { debug.SetGCPercent(before) })
	limitGarbage()
	held := make([]byte, 3*maxGarbage)
	follows(t, minGCPercent, quietGCPercent)
	runtime.KeepAlive(held)
	held = nil
	follows(t, maxGCPercent, defaultGCPercent)
	runtime.KeepAlive(held)
}

// follows runs collections until the GC target percentage is one of want.
func follows(t *testing.T, want ...uint64) {
	t.Helper()
	sample := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		runtime.GC()
		metrics.Read(sample)
		if slices.Contains(want, sample[0].Value.Uint64()) {
			return
		}
	}
	t.Fatalf("GC percent = %d, want %d", sample[0].Value.Uint64(), want)
}
