package agenttest

import "sync"

// gate pauses goroutines between their steps. It works like a [sync.RWMutex], but virtual time
// passes while a goroutine waits for it.
type gate struct {
	changed *sync.Cond
	closed  bool
	steps   int // number of steps in progress
}

func newGate() *gate { return &gate{changed: sync.NewCond(new(sync.Mutex))} }

// enter waits until the gate is open, and then marks the start of a step of the calling goroutine.
func (g *gate) enter() {
	g.changed.L.Lock()
	defer g.changed.L.Unlock()
	for g.closed {
		g.changed.Wait()
	}
	g.steps++
}

// leave marks the end of the step that began with enter.
func (g *gate) leave() {
	g.changed.L.Lock()
	defer g.changed.L.Unlock()
	g.steps--
	g.changed.Broadcast()
}

// close closes the gate so that no new step can begin, and waits for the steps in progress to end.
func (g *gate) close() {
	g.changed.L.Lock()
	defer g.changed.L.Unlock()
	for g.closed {
		g.changed.Wait()
	}
	for g.closed = true; g.steps > 0; {
		g.changed.Wait()
	}
}

func (g *gate) open() {
	g.changed.L.Lock()
	defer g.changed.L.Unlock()
	g.closed = false
	g.changed.Broadcast()
}
