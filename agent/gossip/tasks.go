package gossip

import (
	"context"
	"sync"
)

// tasks are the goroutines of a pool. None begins once they were stopped.
type tasks struct {
	ctx    context.Context // ends when they are stopped
	cancel context.CancelFunc
	mu     sync.Mutex
	group  sync.WaitGroup
}

func newTasks() *tasks {
	t := &tasks{}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// run runs f in a goroutine. It never waits, so callers may hold any lock.
func (t *tasks) run(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() == nil {
		t.group.Go(f)
	}
}

// stop ends the context, and from then on run does nothing.
func (t *tasks) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cancel()
}

// keyedTasks runs tasks that each have a key: one of a key at a time, and no more than limit
// together. Those beyond it are not run.
type keyedTasks struct {
	tasks   *tasks
	limit   int
	mu      sync.Mutex
	running map[incarnationKey]bool
}

func newKeyedTasks(tasks *tasks, limit int) *keyedTasks {
	return &keyedTasks{tasks: tasks, limit: limit, running: map[incarnationKey]bool{}}
}

// run runs f unless it may not. It never waits, so callers may hold any lock.
func (o *keyedTasks) run(key incarnationKey, f func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.running[key] || len(o.running) >= o.limit {
		return
	}
	o.running[key] = true
	o.tasks.run(func() {
		defer func() {
			o.mu.Lock()
			defer o.mu.Unlock()
			delete(o.running, key)
		}()
		f()
	})
}
