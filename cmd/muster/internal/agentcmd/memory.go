package agentcmd

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/muster-sd/muster/agent/memory"
)

const (
	// minGarbage and maxGarbage bound the bytes that a busy process allocates between collections.
	// Heaps of a size in between may double, which is Go's default. With that default, a server
	// with little data spends a quarter of its CPU time collecting.
	minGarbage = 32 << 20
	maxGarbage = 64 << 20
	// minGCPercent bounds the CPU cost of collections.
	minGCPercent     = 40
	defaultGCPercent = 100
	maxGCPercent     = 400
	// gcPercentStep avoids small adjustments, each of which stops the world.
	gcPercentStep = 10

	// A process is quiet while it allocates less than quietRate bytes per second, measured over
	// quietPeriod. Collecting at quietGCPercent then costs about 1% of a core, whatever the heap size.
	quietRate      = 2 << 20
	quietPeriod    = 2 * time.Second
	quietGCPercent = 20
	// busyInterval is how often a busy process checks whether it still is.
	busyInterval = 250 * time.Millisecond
	// smallHeap is the live heap in bytes below which there is too little to save.
	smallHeap = 16 << 20
)

// limitGarbage adapts the GC target percentage to the heap size and the allocation rate, so
// that a large state does not need twice its size in memory. An explicit GOGC takes precedence.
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
			if !p.quiet { // so that the quiet period begins soon after a burst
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

// limitHeap makes the collector work harder before the process reaches its memory limit, until ctx is done.
// An explicit GOMEMLIMIT takes precedence.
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

// signalAfterGC signals after every collection.
func signalAfterGC(collected chan<- struct{}) {
	runtime.AddCleanup(new(*struct{}), signalAfterGC, collected)
	select {
	case collected <- struct{}{}:
	default:
	}
}

// gcPolicy chooses the collector's settings from the heap size and the allocation rate.
type gcPolicy struct {
	quiet bool
	since time.Time // the start of the current period
	// These are the total bytes allocated at that time, and when memory was last released.
	allocated, released uint64
}

// decide returns the GC target percentage, and whether to return the garbage of a finished burst to the
// operating system. The runtime would keep it until the heap fills again.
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
