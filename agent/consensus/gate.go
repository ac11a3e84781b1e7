package consensus

import (
	"container/list"
	"context"
	"fmt"
	"sync"
	"time"
)

// gate limits the number and the total size of the commands in flight. It admits waiting commands
// in their order of arrival, so that small commands do not starve a large one.
type gate struct {
	maxCount, maxBytes int

	mu           sync.Mutex
	closed       int // the number of leadership transfers in progress
	count, bytes int
	waiting      list.List     // of *ticket
	rejecting    chan struct{} // closed while waiting commands must fail; see reject
}

// ticket is a command that waits to be admitted.
type ticket struct {
	bytes    int
	admitted chan struct{}
}

func newGate(maxCount, maxBytes int) *gate {
	return &gate{maxCount: maxCount, maxBytes: maxBytes, rejecting: make(chan struct{})}
}

// enter waits until a command of the given size is admitted. It fails after QueueTimeout, when ctx
// is done, or when stopping is closed. After a successful call, the caller must call leave with the
// same size.
func (g *gate) enter(ctx context.Context, bytes int, stopping <-chan struct{}) error {
	g.mu.Lock()
	if g.waiting.Len() == 0 && g.fits(bytes) {
		g.admit(bytes)
		g.mu.Unlock()
		return nil
	}
	t := &ticket{bytes: bytes, admitted: make(chan struct{})}
	place, rejecting := g.waiting.PushBack(t), g.rejecting
	g.mu.Unlock()

	timer := time.NewTimer(QueueTimeout)
	defer timer.Stop()
	var err error
	select {
	case <-t.admitted:
		return nil
	case <-timer.C:
		err = fmt.Errorf("%w: the queue (limit: %d commands, %d bytes) stayed full for %v", ErrBusy, g.maxCount, g.maxBytes, QueueTimeout)
	case <-ctx.Done():
		err = context.Cause(ctx)
	case <-rejecting:
		err = ErrNotLeader
	case <-stopping:
		err = ErrStopped
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	select {
	case <-t.admitted: // admitted at the last moment, so release the capacity
		g.count--
		g.bytes -= bytes
	default:
		g.waiting.Remove(place)
	}
	g.admitWaiting()
	return err
}

// leave releases the capacity that enter acquired.
func (g *gate) leave(bytes int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.count--
	g.bytes -= bytes
	g.admitWaiting()
}

// bytesInFlight returns the total size of the admitted commands.
func (g *gate) bytesInFlight() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.bytes
}

// close makes new commands wait until open is called.
func (g *gate) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed++
}

func (g *gate) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed--
	g.admitWaiting()
}

// reject makes all waiting commands fail with ErrNotLeader, including those that arrive later,
// until resume is called. The caller must call resume before reject is called again.
func (g *gate) reject() (resume func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	close(g.rejecting)
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.rejecting = make(chan struct{})
	}
}

// empty reports whether no command is in flight.
func (g *gate) empty() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.count == 0
}

func (g *gate) fits(bytes int) bool {
	return g.closed == 0 && g.count < g.maxCount && g.bytes+bytes <= g.maxBytes
}

func (g *gate) admit(bytes int) {
	g.count++
	g.bytes += bytes
}

func (g *gate) admitWaiting() {
	for place := g.waiting.Front(); place != nil; place = g.waiting.Front() {
		t := place.Value.(*ticket)
		if !g.fits(t.bytes) {
			return
		}
		g.admit(t.bytes)
		g.waiting.Remove(place)
		close(t.admitted)
	}
}
