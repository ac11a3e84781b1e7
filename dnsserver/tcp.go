package dnsserver

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
)

// streamServer answers the queries of one TCP listener (RFC 7766). Pipelined queries
// are answered concurrently, so replies can be out of order (§6.2.1.1).
type streamServer struct {
	server   *Server
	listener net.Listener
	// readCtx ends when the server stops reading queries. queryCtx ends when active
	// queries are cancelled.
	readCtx, queryCtx context.Context
	// slots limits the number of connections over all listeners.
	slots chan struct{}
	// workers limits the number of query goroutines over all listeners.
	workers chan struct{}

	group sync.WaitGroup
	mu    sync.Mutex
	conns map[net.Conn]struct{}
}

// run accepts connections until readCtx ends or the listener fails permanently.
func (t *streamServer) run() error {
	defer t.group.Wait()
	for {
		select {
		case t.slots <- struct{}{}:
		case <-time.After(tcpFullTimeout):
			t.server.tcpClients.trim((cap(t.slots) + 1) / 2)
			continue
		case <-t.readCtx.Done():
			return nil
		}
		conn, err := t.listener.Accept()
		if err == nil {
			t.group.Go(func() {
				defer func() { <-t.slots }()
				defer t.server.tcpClients.add(conn)()
				t.serve(conn)
			})
			continue
		}
		<-t.slots
		switch {
		case t.readCtx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("cannot accept DNS connections at %s: %w", t.listener.Addr(), err)
		}
		t.server.config.Logger.Debug("Cannot accept a DNS connection", "error", err)
		backoff.Sleep(t.readCtx, retryDelay)
	}
}

// stop closes the listener and stops reading queries. Active queries are still
// answered.
func (t *streamServer) stop() {
	t.listener.Close()
	t.mu.Lock()
	defer t.mu.Unlock()
	for conn := range t.conns {
		conn.SetReadDeadline(time.Unix(1, 0))
	}
}

// awaitQuery sets the read deadline for the next query of a connection. It returns
// false if the server is stopping. The lock prevents it from replacing the deadline
// that stop sets.
func (t *streamServer) awaitQuery(conn net.Conn) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.readCtx.Err() != nil {
		return false
	}
	t.conns[conn] = struct{}{}
	return conn.SetReadDeadline(time.Now().Add(tcpIdleTimeout)) == nil
}

func (t *streamServer) forget(conn net.Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.conns, conn)
}

// stream is a client connection.
type stream struct {
	net.Conn
	writing sync.Mutex
}

// serve answers the queries of one connection, up to maxTCPQueries. If no worker is
// free, it answers a query itself, so that other connections cannot starve this one.
func (t *streamServer) serve(conn net.Conn) {
	defer conn.Close()
	defer t.forget(conn)
	var active sync.WaitGroup
	defer active.Wait()
	client, pipeline := &stream{Conn: conn}, make(chan struct{}, maxPipelined)
	for range maxTCPQueries {
		pipeline <- struct{}{}
		if !t.awaitQuery(conn) {
			return
		}
		query, err := readFramed(conn)
		if err != nil {
			return
		}
		select {
		case t.workers <- struct{}{}:
			active.Go(func() {
				t.answer(client, query)
				<-t.workers
				<-pipeline
			})
		default:
			t.answer(client, query)
			<-pipeline
		}
	}
}

// answer replies to one query. It closes the connection if the write fails, because a
// partial reply breaks the framing.
func (t *streamServer) answer(client *stream, query []byte) {
	sc := t.server.scratches.Get().(*scratch)
	defer t.server.scratches.Put(sc)
	ctx := newQueryContext(t.queryCtx, lookupTimeout, hostOf(client.RemoteAddr()))
	sc.out = t.server.respond(ctx, query, append(sc.out[:0], 0, 0), TCP, sc)
	ctx.end()
	if len(sc.out) <= 2 {
		return
	}
	binary.BigEndian.PutUint16(sc.out, uint16(len(sc.out)-2))
	deadline := time.Now().Add(tcpIdleTimeout) // includes the wait for earlier replies
	client.writing.Lock()
	defer client.writing.Unlock()
	err := client.SetWriteDeadline(deadline)
	if err == nil {
		_, err = client.Write(sc.out)
	}
	if err != nil {
		client.Close()
	}
}

// readFramed reads a message with a two-byte length prefix (RFC 1035 §4.2.2).
func readFramed(r io.Reader) ([]byte, error) {
	var length [2]byte
	if _, err := io.ReadFull(r, length[:]); err != nil {
		return nil, err
	}
	message := make([]byte, binary.BigEndian.Uint16(length[:]))
	_, err := io.ReadFull(r, message)
	return message, err
}
