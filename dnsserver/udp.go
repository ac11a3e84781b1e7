package dnsserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"sync"

	"github.com/muster-sd/muster/internal/backoff"
)

// packetServer answers the queries of one UDP socket. One goroutine waits for packets, reads them
// in batches and answers them. If a batch is full, more packets are probably queued, so the
// goroutine starts a helper that does the same on another core. A helper ends when the socket is
// empty. A lightly loaded server therefore wakes only one goroutine for each query.
type packetServer struct {
	server  *Server
	socket  *packetSocket
	workers *packetWorkers
	// readCtx ends when the server stops reading queries.
	readCtx context.Context

	// spare holds the buffers for additional reading goroutines (helpers) that are not running. Its
	// capacity limits the number of helpers.
	spare   chan *packetReader
	helpers sync.WaitGroup
}

// run answers queries until readCtx ends or the socket fails permanently. When it returns, the
// goroutines of [packetWorkers] may still be answering slow queries.
func (p *packetServer) run() error {
	p.spare = make(chan *packetReader, min(runtime.GOMAXPROCS(0), maxUDPReaders)-1)
	for range cap(p.spare) {
		p.spare <- &packetReader{packetServer: p}
	}
	first := &packetReader{packetServer: p}
	err := first.serve()
	p.helpers.Wait()
	first.close()
	for range cap(p.spare) {
		(<-p.spare).close()
	}
	return err
}

// startHelper starts another goroutine that reads and answers queries, unless the maximum number of
// them is already running.
func (p *packetServer) startHelper() {
	select {
	case r := <-p.spare:
		p.helpers.Go(func() {
			r.help()
			p.spare <- r
		})
	default:
	}
}

// packetReader holds the buffers with which one goroutine reads and answers batches of queries.
type packetReader struct {
	*packetServer
	io      batchIO // nil until the first read
	ctx     batchContext
	scratch scratch
}

// serve answers batches until readCtx ends or the socket is closed.
func (r *packetReader) serve() error {
	for r.readCtx.Err() == nil {
		_, err := r.serveBatch(true)
		switch {
		case err == nil, r.readCtx.Err() != nil:
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("cannot read DNS queries from %s: %w", r.socket.conn.LocalAddr(), err)
		default:
			r.server.config.Logger.Debug("Cannot read a DNS query", "error", err)
			backoff.Sleep(r.readCtx, retryDelay)
		}
	}
	return nil
}

// help reads and answers batches of queries on an additional goroutine, until the socket is empty.
// It ignores read errors, because [packetReader.serve] keeps reading the same socket and handles
// them.
func (r *packetReader) help() {
	for r.readCtx.Err() == nil {
		if n, _ := r.serveBatch(false); n == 0 {
			return
		}
	}
}

// serveBatch reads the queries that are queued in the socket. It answers each query at once, or
// passes it to [packetWorkers] if answering could block. If the socket is empty and the argument is
// true, serveBatch blocks until a query arrives. It returns the number of queries.
func (r *packetReader) serveBatch(wait bool) (int, error) {
	if r.io == nil {
		r.io = r.socket.newBatchIO()
	}
	batch, full, err := r.io.read(wait)
	if err != nil {
		return 0, err
	}
	if full {
		r.startHelper()
	}
	for i := range batch {
		r.attempt(&batch[i])
	}
	for _, p := range r.io.write(batch) {
		if len(p.reply) > 0 {
			r.workers.add(&postponedQuery{socket: r.socket, reply: bytes.Clone(p.reply), from: p.from})
		}
	}
	return len(batch), nil
}

// attempt tries to answer the query in p without blocking, and stores the reply in p. If answering
// could block, it passes the query to [packetWorkers] instead, and leaves the reply empty.
func (r *packetReader) attempt(p *packet) {
	r.ctx.reset(p.from.host())
	p.reply = r.server.respond(&r.ctx, p.query, p.reply[:0], UDP, &r.scratch)
	if r.ctx.postponed.Load() {
		p.reply = p.reply[:0]
		r.workers.add(&postponedQuery{socket: r.socket, query: bytes.Clone(p.query), from: p.from, lookup: r.ctx.lookup})
	}
}

func (r *packetReader) close() {
	if r.io != nil {
		r.io.close()
	}
}
