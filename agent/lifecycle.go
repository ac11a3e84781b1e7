package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// life has the moments of an agent's life that others wait for.
type life struct {
	settled  moment // it has joined others, or leads
	leave    moment // it is to leave for good
	departed moment // the others were told that it leaves
	closing  moment // it begins to stop
	stopped  moment // Run has returned
	// stayed is set before departed if a server that was to leave stops without leaving.
	stayed atomic.Pointer[error]
}

func newLife() *life {
	return &life{settled: newMoment(), leave: newMoment(), departed: newMoment(), closing: newMoment(), stopped: newMoment()}
}

// leaveError returns why the agent has not left, or nil.
func (l *life) leaveError() error {
	if err := l.stayed.Load(); err != nil {
		return *err
	}
	return nil
}

// moment comes once.
type moment struct {
	come func()        // may be called more than once
	came chan struct{} // closed when it has come
}

func newMoment() moment {
	came := make(chan struct{})
	return moment{sync.OnceFunc(func() { close(came) }), came}
}

// undo is a stack of what has to be undone, each with a name. [New] pushes what
// it acquires; a failed New and [Agent.Run] pop it, newest first.
type undo struct {
	steps []undoStep
}

type undoStep struct {
	name string
	fn   func() error
}

func (u *undo) push(name string, fn func() error) {
	u.steps = append(u.steps, undoStep{name, fn})
}

// context returns a context that ends when its turn comes.
func (u *undo) context(name string) context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	u.push(name, func() error { cancel(); return nil })
	return ctx
}

// run undoes everything, newest first, and gives up waiting after the limit. It
// leaves the stack empty, so a second run does nothing. All errors are joined.
func (u *undo) run(limit time.Duration) error {
	steps := u.steps
	u.steps = nil
	done := make(chan error, 1)
	var mu sync.Mutex
	under := ""
	go func() {
		var errs []error
		for i := len(steps) - 1; i >= 0; i-- {
			mu.Lock()
			under = steps[i].name
			mu.Unlock()
			if err := steps[i].fn(); err != nil {
				errs = append(errs, fmt.Errorf("cannot stop the %s: %w", steps[i].name, err))
			}
		}
		done <- errors.Join(errs...)
	}()
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case err := <-done:
		return err
	case <-timer.C:
		mu.Lock()
		defer mu.Unlock()
		return fmt.Errorf("the %s did not stop within %s", under, limit)
	}
}

// group runs parts of the agent side by side on one context. The first part to
// end, for whatever reason, ends the context; wait returns when all have.
type group struct {
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	mu     sync.Mutex
	under  map[string]int // parts that run, by name
	err    error
}

func newGroup(ctx context.Context) *group {
	g := &group{under: map[string]int{}}
	g.ctx, g.cancel = context.WithCancel(ctx)
	return g
}

// start runs a part. The error of one that ended because it was told to is not
// an error.
func (g *group) start(name string, run func(ctx context.Context) error) {
	g.mu.Lock()
	g.under[name]++
	g.mu.Unlock()
	g.wg.Go(func() {
		defer g.cancel()
		err := run(g.ctx)
		g.ended(name, g.ctx.Err() != nil, err)
	})
}

// ended takes note of the end of a part.
func (g *group) ended(name string, told bool, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.under[name]--; g.under[name] == 0 {
		delete(g.under, name)
	}
	if err != nil && !told {
		g.err = errors.Join(g.err, fmt.Errorf("the %s failed: %w", name, err))
	}
}

// wait waits for the context to end, and then for the parts, but not longer
// than the limit: its error names those that have not ended by then.
func (g *group) wait(limit time.Duration) error {
	<-g.ctx.Done()
	done := make(chan struct{})
	go func() {
		g.wg.Wait()
		close(done)
	}()
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	err := g.err
	for _, name := range slices.Sorted(maps.Keys(g.under)) {
		err = errors.Join(err, fmt.Errorf("the %s did not stop within %s", name, limit))
	}
	return err
}
