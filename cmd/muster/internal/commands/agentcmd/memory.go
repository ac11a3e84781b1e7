package agentcmd

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/loop"
)

const (
	// minGarbage and maxGarbage are the lower and upper targets for the number of bytes that a busy
	// process allocates between two garbage collections. A heap whose live size is between them may
	// double, as it does by default in Go. With that default for all sizes, a server with little
	// data spends a quarter of its CPU time on garbage collection.
	minGarbage = 32 << 20
	maxGarbage = 64 << 20
	// minGCPercent is the lowest GC target percentage of a busy process. It limits the CPU time
	// spent on garbage collection.
	minGCPercent     = 40
	defaultGCPercent = 100
	maxGCPercent     = 400
	// gcPercentStep is the multiple to which the GC target percentage is rounded down. Rounding
	// avoids many small adjustments, each of which stops the world.
	gcPercentStep = 10

	// A process counts as quiet while it allocates less than quietRate bytes per second, measured
	// over quietPeriod, and as busy otherwise. A quiet process uses quietGCPercent as its GC target
	// percentage, which costs about 1% of a core, whatever the heap size.
	quietRate      = 2 << 20
	quietPeriod    = 2 * time.Second
	quietGCPercent = 20
	// busyInterval is how often a busy process checks whether its allocation rate is still high.
	busyInterval = 250 * time.Millisecond
	// smallHeap is the size in bytes of the live heap below which more frequent collections would
	// save too little memory to be worthwhile.
	smallHeap = 16 << 20
)

// limitGarbage starts a goroutine that adapts the GC target percentage to the heap size and the
// allocation rate, so that a large state does not need twice its size in memory. It does nothing if
// GOGC is set.
func limitGarbage() {
	if os.Getenv("GOGC") != "" {
		return
	}
	collected := make(chan struct{}, 1)
	signalAfterGC(collected)
	go func() {
		p, current := gcPolicy{quiet: true, since: time.Now()}, defaultGCPercent
		heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/allocs:bytes"}}
		for {
			metrics.Read(heap)
			live := heap[0].Value.Uint64()
			percent, release := p.decide(time.Now(), live, heap[1].Value.Uint64())
			if percent != current {
				debug.SetGCPercent(percent)
				current = percent
			}
			if release {
				debug.FreeOSMemory()
			}
			var periodOver <-chan time.Time
			// Check often, so that the measurement of a quiet period starts soon after a burst of
			// allocations ends.
			if !p.quiet {
				periodOver = time.After(busyInterval)
			} else if live > smallHeap {
				periodOver = time.After(time.Until(p.since.Add(quietPeriod)))
			}
			select {
			case <-collected:
			case <-periodOver:
			}
		}
	}()
}

// limitHeap keeps the Go runtime's soft memory limit in line with the memory that the process may
// use, so that the garbage collector runs more often before memory runs out. It runs until ctx is
// canceled, and does nothing if GOMEMLIMIT is set.
func limitHeap(ctx context.Context, configured int64) {
	if os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	collected, detector := make(chan struct{}, 1), memory.Detector{Configured: configured}
	signalAfterGC(collected)
	for current := memory.None; ; {
		if limit := detector.Limit(); limit != current {
			debug.SetMemoryLimit(limit.Runtime())
			current = limit
		}
		select {
		case <-collected:
		case <-ctx.Done():
			return
		}
	}
}

// signalAfterGC sends a value on collected now and after every garbage collection, without
// blocking. To detect a collection, it registers itself as the cleanup of an unreachable object.
func signalAfterGC(collected chan<- struct{}) {
	runtime.AddCleanup(new(*struct{}), signalAfterGC, collected)
	loop.Wake(collected)
}

// gcPolicy chooses the collector's settings from the heap size and the allocation rate.
type gcPolicy struct {
	quiet bool
	since time.Time // the start of the current period
	// allocated is the total number of bytes that the process had allocated at the start of the
	// current period. released is that total at the time when memory was last returned to the
	// operating system.
	allocated, released uint64
}

// decide returns the GC target percentage, given the live heap size and the total bytes allocated
// so far. release is true if a burst of allocations has ended, and the caller should return free
// memory to the operating system. The runtime would otherwise keep that memory until the heap fills
// again.
func (p *gcPolicy) decide(now time.Time, live, allocated uint64) (percent int, release bool) {
	elapsed := now.Sub(p.since)
	if busy := float64(allocated-p.allocated) > quietRate*max(elapsed, quietPeriod).Seconds(); busy || elapsed >= quietPeriod {
		release = !busy && !p.quiet && allocated-p.released > max(live, smallHeap)
		p.quiet, p.since, p.allocated = !busy, now, allocated
	}
	if release {
		p.released = allocated
	}
	switch {
	case !p.quiet:
		return gcPercent(live), false
	case live > smallHeap:
		return quietGCPercent, release
	}
	return defaultGCPercent, release
}

// gcPercent returns the GC target percentage of a busy process for a live heap size in bytes.
func gcPercent(live uint64) int {
	garbage := min(max(live, minGarbage), maxGarbage)
	percent := int(min(garbage*100/max(live, 1), maxGCPercent))
	return max(minGCPercent, percent-percent%gcPercentStep)
}
