package gossip

import (
	"context"
	"sync"
)

// tasks tracks the background goroutines of a pool. No new goroutine starts after stop.
type tasks struct {
	ctx    context.Context // canceled by stop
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

// stop cancels the context. Later calls of run do nothing.
func (t *tasks) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cancel()
}

// keyedTasks runs at most one background task for each key, and at most limit tasks in total. It
// discards further tasks instead of queuing them.
type keyedTasks struct {
	tasks   *tasks
	limit   int
	mu      sync.Mutex
	running map[incarnationKey]bool
}

func newKeyedTasks(tasks *tasks, limit int) *keyedTasks {
	return &keyedTasks{tasks: tasks, limit: limit, running: map[incarnationKey]bool{}}
}

// run starts f in a goroutine, unless a task with the same key is running or the limit is reached.
// It never waits, so callers may hold any lock.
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
