package rpc

import (
	"context"
	"runtime"
	"runtime/metrics"
	"sync/atomic"
	"time"
)

// pacer gives the work of client agents a lower priority than the rest of the process. Go's scheduler
// has no priorities: a Raft heartbeat that arrives after thousands of requests waits for all of them,
// which can take longer than the election timeout. The pacer parks those requests instead, and
// releases a batch whenever the run queues are short.
type pacer struct {
	cpus     int
	runnable func() int // the number of goroutines that are waiting for a CPU

	waiting atomic.Int64
	turn    chan struct{} // a FIFO lock that guards passed and the calls of runnable
	passed  int           // the number of callers released in the current batch
}

func newPacer() *pacer {
	sample := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	return &pacer{cpus: runtime.GOMAXPROCS(0), turn: make(chan struct{}, 1), runnable: func() int {
		metrics.Read(sample)
		return int(sample[0].Value.Uint64())
	}}
}

// Yield waits until the server has CPU time for the call that ctx belongs to. A handler calls it
// after an event that can wake thousands of handlers at once. Yield does nothing if ctx does not
// belong to a call.
func Yield(ctx context.Context) {
	if conn := connOf(ctx); conn != nil {
		conn.yield()
	}
}

// backlogged reports whether so much work is waiting that the server should accept no more connections.
func (p *pacer) backlogged() bool { return p.waiting.Load() > int64(paceBacklog*p.cpus) }

// wait returns when the caller may proceed, in arrival order.
func (p *pacer) wait() {
	p.waiting.Add(1)
	p.turn <- struct{}{}
	p.waiting.Add(-1)
	defer func() { <-p.turn }()
	p.passed++
	if p.passed < paceBatch*p.cpus {
		return
	}
	p.passed = 0
	if p.runnable()+int(p.waiting.Load()) <= paceThreshold*p.cpus {
		return
	}
	// Sleep until few goroutines are waiting for a CPU. The Go scheduler then polls the network,
	// and so notices Raft messages that have arrived.
	for began := time.Now(); p.runnable() > p.cpus; {
		if time.Since(began) >= maxPaceDelay {
			runtime.Gosched() // under sustained load, the batch competes with other work
			return
		}
		time.Sleep(pacePoll)
	}
}
