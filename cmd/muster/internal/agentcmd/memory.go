package agentcmd

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

const (
	// maxGarbage is how many bytes of garbage a large heap may gather before it
	// is collected. A heap smaller than that may double, as is Go's default.
	maxGarbage = 64 << 20
	// startGarbage is the same while an agent reads what it has stored, whatever the size
	// of the heap: nearly all of that becomes garbage, and who starts it waits.
	startGarbage = 192 << 20
	// maxStartPace bounds that in percent: a pace is set a moment after the collection
	// that it follows from, and until then the one before holds for a larger heap.
	maxStartPace = 300
	// minPace and maxPace bound in percent how much the heap may grow from one
	// collection to the next, and paceStep is the least difference that is worth
	// stopping the process for a moment.
	minPace  = 40
	maxPace  = 100
	paceStep = 10

	liveHeap = "/gc/heap/live:bytes"
)

// pacer has the heap collected sooner the larger it is: all that the state holds would
// else be held again as garbage. Who sets GOGC is let have it.
type pacer struct {
	mu      sync.Mutex
	started bool
	pace    int // what was set last
}

// newPacer paces the collector from now on.
func newPacer() *pacer {
	p := &pacer{pace: maxPace}
	if os.Getenv("GOGC") == "" {
		afterCollections(p.set)
	}
	return p
}

// start ends the start, and gives the memory back to the kernel that it took: the
// collector would keep it for as much garbage again.
func (p *pacer) start() {
	p.mu.Lock()
	p.started = true
	p.mu.Unlock()
	if os.Getenv("GOGC") == "" {
		p.set()
	}
	debug.FreeOSMemory()
}

// set sets the pace that fits the heap.
func (p *pacer) set() {
	p.mu.Lock()
	defer p.mu.Unlock()
	pace := paceOf(heapSize())
	if !p.started {
		pace = min(int(startGarbage*100/max(heapSize(), 1)), maxStartPace)
	}
	if pace != p.pace {
		p.pace = pace
		debug.SetGCPercent(pace)
	}
}

// afterCollections calls f after each collection from now on.
func afterCollections(f func()) {
	sentinel := new(*struct{})
	runtime.AddCleanup(sentinel, func(struct{}) {
		f()
		afterCollections(f)
	}, struct{}{})
}

// heapSize is how many bytes the last collection found in use.
func heapSize() uint64 {
	sample := []metrics.Sample{{Name: liveHeap}}
	metrics.Read(sample)
	if sample[0].Value.Kind() != metrics.KindUint64 {
		return 0
	}
	return sample[0].Value.Uint64()
}

// paceOf is by how many percent a heap of so many bytes may grow.
func paceOf(live uint64) int {
	if live <= maxGarbage {
		return maxPace
	}
	pace := int(maxGarbage * 100 / live)
	return max(minPace, pace-pace%paceStep)
}
