package dnsserver

import (
	"context"
	"sync"
)

// postponedQuery is a UDP query that could not be answered within its batch.
type postponedQuery struct {
	socket *packetSocket
	query  []byte
	from   sender
	lookup lookupResult // see [batchContext]
}

// packetWorkers answers the postponed queries of all UDP sockets, each on a goroutine of its own.
// Above maxUDPQueries, further queries wait in a queue. If the queue is full too, they are dropped,
// as the kernel drops them from a full socket buffer. The readers never wait for a worker, so they
// keep answering from memory while the recursors or the servers are silent.
type packetWorkers struct {
	server *Server
	// ctx ends when active queries are canceled.
	ctx   context.Context
	queue chan *postponedQuery
	group sync.WaitGroup

	mu      sync.Mutex
	running int
	// free is the number of workers without a query, minus the number of queries in the queue.
	free int
}

func newPacketWorkers(ctx context.Context, s *Server) *packetWorkers {
	return &packetWorkers{server: s, ctx: ctx, queue: make(chan *postponedQuery, maxUDPQueries+maxQueuedUDPQueries)}
}

// add passes a query to a worker, or drops the query. It never waits.
func (w *packetWorkers) add(q *postponedQuery) {
	if w.reserve() {
		w.queue <- q
	}
}

// reserve makes room for one more query, and starts a worker if none is free. It returns false if
// all workers are busy and the queue is full.
func (w *packetWorkers) reserve() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.free <= 0 && w.running < maxUDPQueries:
		w.running++
		w.group.Go(w.work)
	case w.free > -maxQueuedUDPQueries:
		w.free--
	default:
		return false
	}
	return true
}

// work answers queries until the queue is closed, or until enough other workers are free.
func (w *packetWorkers) work() {
	for q := range w.queue {
		w.answer(q)
		if w.retire() {
			return
		}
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
