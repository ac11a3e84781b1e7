// Package coalesce merges concurrent identical requests into one, without returning a result
// that is older than the call.
package coalesce

import (
	"context"
	"sync"
	"time"
)

const (
	// gatherTime is how long a request is delayed so that the callers who shared the previous
	// request can join it. maxGathered is the maximum number of callers to wait for. Waiting pays
	// off because a request to another process costs each side about as much as serving one caller.
	gatherTime  = time.Millisecond
	maxGathered = 32
	// abandonTime is how long a shared request continues after all of its callers have given up. In
	// that time, the request can still fill a cache, or find out that its server has failed. Clients
	// with a short timeout depend on that, or they would never get a large result over a slow link.
	// After that time the request is canceled, because later callers must wait until it has ended.
	abandonTime = 10 * time.Second
)

// Group lets concurrent callers share the result of one call to Ask. Set Ask before use.
//
// Callers that arrive while Ask is running share the next call, so a result is never older than the
// call to Do. Callers that shared a result often return together, so the next call briefly waits
// for as many callers. A lone caller never waits: it calls Ask on its own goroutine, with its own
// context.
type Group[T any] struct {
	Ask func(ctx context.Context) (T, error)

	mu      sync.Mutex
	running bool
	next    *batch[T] // the batch that has not started yet, or nil
	// expected is the number of callers for which the next call to Ask should wait. It counts the
	// callers that shared the last call, plus those that were waiting when it returned.
	expected int
	ended    time.Time // when the last call to Ask returned
}

// batch is one call to Ask that several callers share.
type batch[T any] struct {
	done  chan struct{}
	value T
	err   error // value and err are set before done is closed

	joined  int
	awaited int           // number of callers to wait for before calling Ask, or zero
	full    chan struct{} // closed when joined reaches awaited

	left   int                // number of callers that have given up
	cancel context.CancelFunc // cancels the call to Ask; nil until that call starts
}

// cancelIfAbandoned schedules the end of a running call to Ask for which no caller waits anymore.
// The caller must hold the Group's mu.
func (b *batch[T]) cancelIfAbandoned() {
	if b.cancel != nil && b.left == b.joined {
		time.AfterFunc(abandonTime, b.cancel)
	}
}

// Do returns the result of a call to Ask that starts after Do was called.
func (g *Group[T]) Do(ctx context.Context) (T, error) {
	g.mu.Lock()
	if !g.running && !g.gathers() {
		g.running = true
		g.mu.Unlock()
		defer g.endAlone()
		return g.Ask(ctx)
	}
	if g.next == nil {
		g.next = &batch[T]{done: make(chan struct{}), full: make(chan struct{})}
	}
	mine := g.next
	mine.joined++
	if mine.joined == mine.awaited {
		close(mine.full)
	}
	if !g.running {
		g.running = true
		go g.run()
	}
	g.mu.Unlock()
	select {
	case <-mine.done:
		return mine.value, mine.err
	case <-ctx.Done():
		g.mu.Lock()
		defer g.mu.Unlock()
		mine.left++
		mine.cancelIfAbandoned()
		var none T
		return none, ctx.Err()
	}
}

// gathers reports whether several callers are expected soon, so that the next call to Ask should
// wait for them. The caller must hold g.mu.
func (g *Group[T]) gathers() bool {
	return g.expected > 1 && time.Since(g.ended) <= gatherTime
}

// endAlone is called when Ask has returned for a caller that shared it with nobody. It starts the
// next call to Ask if other callers have arrived meanwhile.
func (g *Group[T]) endAlone() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.expected, g.ended = 1, time.Now()
	if g.next == nil {
		g.running = false
		return
	}
	g.expected += g.next.joined
	go g.run()
}

// run calls Ask for one batch after another, until no caller is waiting.
func (g *Group[T]) run() {
	for {
		g.gather()
		ctx, now := g.start()
		if now == nil {
			return
		}
		now.value, now.err = g.Ask(ctx)
		now.cancel()
		g.mu.Lock()
		g.expected, g.ended = now.joined, time.Now()
		if g.next != nil {
			g.expected += g.next.joined
		}
		g.mu.Unlock()
		close(now.done)
	}
}

// start closes the next batch to further callers, and returns it with the context for its call to
// Ask. The batch is nil if no caller has arrived.
func (g *Group[T]) start() (ctx context.Context, b *batch[T]) {
	g.mu.Lock()
	defer g.mu.Unlock()
	b, g.next = g.next, nil
	g.running = b != nil
	if b != nil {
		ctx, b.cancel = context.WithCancel(context.Background())
		b.cancelIfAbandoned()
	}
	return ctx, b
}

// gather waits up to gatherTime for the expected number of callers to join the next batch.
func (g *Group[T]) gather() {
	g.mu.Lock()
	next, expected := g.next, min(g.expected, maxGathered)
	if next == nil || next.joined >= expected || time.Since(g.ended) > gatherTime {
		g.mu.Unlock()
		return
	}
	next.awaited = expected
	g.mu.Unlock()
	timer := time.NewTimer(gatherTime)
	defer timer.Stop()
	select {
	case <-next.full:
	case <-timer.C:
	}
}
