package agentcmd

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// maxGarbage is the target for the garbage in a large heap, in bytes. Smaller heaps may
	// double between collections, which is Go's default.
	maxGarbage = 64 << 20
	// minGCPercent bounds the CPU cost of collections.
	minGCPercent     = 40
	defaultGCPercent = 100
	// gcPercentStep avoids small adjustments, each of which stops the world.
	gcPercentStep = 10
)

// limitGarbage lowers the GC target percentage as the heap grows, so that a large state does not
// need twice its size in memory. An explicit GOGC takes precedence.
func limitGarbage() {
	if os.Getenv("GOGC") == "" {
		adjustAfterGC(defaultGCPercent)
	}
}

// adjustAfterGC updates the GC target percentage after every collection.
func adjustAfterGC(current int) {
	runtime.AddCleanup(new(*struct{}), func(current int) {
		live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		metrics.Read(live)
		percent := gcPercent(live[0].Value.Uint64())
		if percent != current {
			debug.SetGCPercent(percent)
		}
		adjustAfterGC(percent)
	}, current)
}

// gcPercent returns the GC target percentage for a live heap size in bytes.
func gcPercent(live uint64) int {
	if live <= maxGarbage {
		return defaultGCPercent
	}
	percent := int(maxGarbage * 100 / live)
	return max(minGCPercent, percent-percent%gcPercentStep)
}
