package dnsserver

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
)

// postponedQuery is a UDP query that the goroutine that read it could not finish without delaying
// other queries. [packetWorkers] finishes it on another goroutine.
type postponedQuery struct {
	socket *packetSocket
	query  []byte
	from   sender
	lookup lookupResult // see [batchContext]
	// reply is set instead of the query if the reply is already built, but the socket's send buffer
	// was full.
	reply []byte
	// charge is the number of bytes that the query has taken from the queue's capacity.
	charge int
}

var errQueueFull = fmt.Errorf("dropped a UDP query, because %d queries are in progress and the queue is full", maxUDPQueries)

// packetWorkers answers the UDP queries that may block, each on a separate goroutine (a worker).
// The goroutines that read the sockets never wait for a worker. They can therefore keep answering
// other queries from memory while the recursors or the Muster servers do not respond.
//
// If maxUDPQueries workers are busy, further queries wait in a queue. They cannot wait in the
// sockets' receive buffers, because reading never stops, so the queue holds at least as many
// queries as those buffers. If the queue is full too, queries are dropped, as the kernel would drop
// them.
type packetWorkers struct {
	server *Server
	// ctx ends when active queries are canceled.
	ctx   context.Context
	queue chan *postponedQuery
	group sync.WaitGroup
	// dropped is set when a query is dropped. A worker goroutine logs the drop later, because
	// writing to a log file could block the goroutine that reads the socket.
	dropped atomic.Bool

	mu      sync.Mutex
	running int
	// starting counts the workers that have been requested, but have not begun to work. Workers
	// start one after another, so only the first of these has a goroutine yet; see
	// [packetWorkers.startNext].
	starting int
	// free is the number of idle workers minus the number of queries in the queue. It is negative
	// while queries wait for a worker.
	free int
	// space is the unused capacity of the queue in bytes.
	space int
}

// newPacketWorkers returns a pool of goroutines for UDP queries that may block. bufferBytes is the
// total size of the sockets' receive buffers, and determines the size of the pool's queue.
func newPacketWorkers(ctx context.Context, s *Server, bufferBytes int) *packetWorkers {
	space := min(max(bufferBytes, minUDPQueueBytes), maxUDPQueueBytes)
	return &packetWorkers{server: s, ctx: ctx, space: space, queue: make(chan *postponedQuery, maxUDPQueries+space/queuedQueryBytes)}
}

// add queues a query for a worker goroutine, or drops the query if the queue is full. It never
// blocks.
func (w *packetWorkers) add(q *postponedQuery) {
	accepted := w.reserve(q)
	if accepted {
		w.queue <- q
	}
}

// reserve makes room for one more query, and starts a worker if none is free. It returns false if
// all workers are busy and the queue is full.
func (w *packetWorkers) reserve(q *postponedQuery) bool {
	size := queuedQueryBytes + len(q.query) + len(q.reply)
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.free > 0:
		w.free--
	case w.running < maxUDPQueries:
		w.running++
		w.starting++
		if w.starting == 1 {
			w.group.Go(w.work)
		}
	case w.space >= size:
		w.free--
		w.space -= size
		q.charge = size
		q.lookup = lookupResult{} // the result could be outdated by the time that a worker is free
	default:
		w.dropped.Store(true)
		return false
	}
	return true
}

// work answers queries until the queue is closed, or until enough other workers are free.
func (w *packetWorkers) work() {
	w.startNext()
	for q := range w.queue {
		w.dequeued(q)
		w.answer(q)
		w.logDrops()
		retired := w.retire()
		if retired {
			return
		}
	}
}

// startNext records that a worker has begun, and starts the goroutine of the next one. Workers start
// one after another, so that the first queries of a burst can finish before the last ones begin. If
// all began at once, a large burst would overflow the queues for recursors and other datacenters,
// however quickly those respond.
func (w *packetWorkers) startNext() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.starting--
	if w.starting > 0 {
		w.group.Go(w.work)
	}
}

// dequeued frees the space that a query has taken in the queue.
func (w *packetWorkers) dequeued(q *postponedQuery) {
	if q.charge > 0 {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.space += q.charge
	}
}

// logDrops logs a warning if a query has been dropped since the last call.
func (w *packetWorkers) logDrops() {
	dropped := w.dropped.Swap(false)
	if dropped {
		w.server.logFailure("", errQueueFull)
	}
}

// retire records that a worker has finished its query, and reports whether the worker should end.
func (w *packetWorkers) retire() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.free >= idleUDPWorkers {
		w.running--
		return true
	}
	w.free++
	return false
}

func (w *packetWorkers) answer(q *postponedQuery) {
	if q.reply != nil {
		q.socket.write(q.reply, &q.from)
		return
	}
	sc := w.server.scratches.Get().(*scratch)
	defer w.server.scratches.Put(sc)
	ctx := newQueryContext(w.ctx, lookupTimeout, q.from.host())
	ctx.earlier = &q.lookup
	sc.out = w.server.respond(ctx, q.query, sc.out[:0], UDP, sc)
	ctx.end()
	q.socket.write(sc.out, &q.from)
}

// finish waits until all queries are answered. The caller must not call add afterwards.
func (w *packetWorkers) finish() {
	close(w.queue)
	w.group.Wait()
}
