// Package coalesce merges concurrent identical requests into one, without returning a result
// that is older than the call.
package coalesce

import (
	"context"
	"sync"
	"time"
)

const (
	// gatherTime is how long a question waits for the callers who shared the last one,
	// and gatherMost for how many at most: a question to another process costs each
	// side about what it takes to answer one caller.
	gatherTime = time.Millisecond
	gatherMost = 32
)

// Group shares the answers of Ask among concurrent callers. Callers who come while a
// question is under way share the next one, so an answer is never older than the call.
// Callers who were answered together often ask again together, so the next question
// waits a moment for as many. A single caller never waits, and asks on its own
// goroutine with its own context. Set Ask before use.
type Group[T any] struct {
	Ask func(ctx context.Context) (T, error)

	mu      sync.Mutex
	running bool
	next    *batch[T] // that has not begun yet, if anybody waits for it
	// expected is how many shared the last question, or waited when it ended.
	expected int
	ended    time.Time // when that was
}

// batch is one question for several callers.
type batch[T any] struct {
	done  chan struct{}
	value T
	err   error // both set before done is closed

	joined  int
	awaited int           // how many callers the question waits for
	full    chan struct{} // closed when so many have joined; nil if it waits for nobody
}

// Do returns the answer to a question that begins after Do was called.
func (g *Group[T]) Do(ctx context.Context) (T, error) {
	g.mu.Lock()
	if !g.running && !g.gathers() {
		g.running = true
		g.mu.Unlock()
		defer g.endAlone()
		return g.Ask(ctx)
	}
	if g.next == nil {
		g.next = &batch[T]{done: make(chan struct{})}
	}
	mine := g.next
	mine.joined++
	if mine.full != nil && mine.joined == mine.awaited {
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
		var none T
		return none, ctx.Err()
	}
}

// gathers reports whether more than one caller is expected; g.mu is held.
func (g *Group[T]) gathers() bool {
	return g.expected > 1 && time.Since(g.ended) <= gatherTime
}

// endAlone ends the question of a single caller, and starts that of those who came
// meanwhile.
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

// run asks until nobody waits.
func (g *Group[T]) run() {
	for {
		g.gather()
		g.mu.Lock()
		now := g.next
		g.next = nil
		g.running = now != nil
		g.mu.Unlock()
		if now == nil {
			return
		}
		now.value, now.err = g.Ask(context.Background())
		g.mu.Lock()
		g.expected, g.ended = now.joined, time.Now()
		if g.next != nil {
			g.expected += g.next.joined
		}
		g.mu.Unlock()
		close(now.done)
	}
}

// gather waits a moment for the callers who are expected in the next batch.
func (g *Group[T]) gather() {
	g.mu.Lock()
	next, expected := g.next, min(g.expected, gatherMost)
	if next == nil || next.joined >= expected || time.Since(g.ended) > gatherTime {
		g.mu.Unlock()
		return
	}
	full := make(chan struct{})
	next.awaited, next.full = expected, full
	g.mu.Unlock()
	timer := time.NewTimer(gatherTime)
	defer timer.Stop()
	select {
	case <-full:
	case <-timer.C:
	}
}
