package agentcmd

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"time"
)

func TestGCPercent(t *testing.T) {
	for _, test := range []struct {
		live uint64
		want int
	}{
		{0, 100}, {1 << 20, 100}, {64 << 20, 100}, {65 << 20, 90}, {80 << 20, 80}, {110 << 20, 50}, {128 << 20, 50},
		{160 << 20, 40}, {1 << 30, 40}, {1 << 45, 40},
	} {
		if got := gcPercent(test.live); got != test.want {
			t.Errorf("a heap of %d MiB may grow by %d%%, want %d%%", test.live>>20, got, test.want)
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
	follows(t, minGCPercent)
	runtime.KeepAlive(held)
	held = nil
	follows(t, defaultGCPercent)
	runtime.KeepAlive(held)
}

// follows runs collections until the GC target percentage equals want.
func follows(t *testing.T, want uint64) {
	t.Helper()
	sample := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		runtime.GC()
		metrics.Read(sample)
		if sample[0].Value.Uint64() == want {
			return
		}
	}
	t.Fatalf("GC percent = %d, want %d", sample[0].Value.Uint64(), want)
}
