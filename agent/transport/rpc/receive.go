package rpc

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
)

// incoming is a request that a server has read.
type incoming struct {
	head request
	body []byte
	// memory is the request's share of [ServerConfig.Budget]. It may be set even after an error.
	memory *memory.Reservation
}

// receive reads a request, and reassembles it if it is split. The caller must release its memory.
func (s *Server) receive(stream grpc.ServerStream, conn *serverConn, query bool) (r incoming, err error) {
	defer s.receiving.Add(-1)
	if s.receiving.Add(1) > MaxReceiving {
		return r, busy("too many incoming requests", MaxReceiving)
	}
	var in message
	stop := s.limitTransfer(conn, RequestTimeout)
	err = stream.RecvMsg(&in)
	if stop(); err != nil {
		return r, err
	}
	first, beyond := in.first()
	head, part, total, err := decodeRequest(first, beyond, query, conn.node())
	if err != nil {
		in.free()
		return r, &refused{mvcc.Invalid, "the request cannot be read: " + err.Error()}
	}
	var b body
	b.data, b.total = in.copyFrom(part), total
	in.free()
	if conn.outsider && (!query || !b.complete() || !bytes.Equal(b.data, s.cfg.PublicQuery)) {
		return r, &refused{mvcc.ShuttingDown, StatusNoKey.String()}
	}

	// A request in one message may be a check's result, which must not wait behind large writes.
	// Flow control holds back the rest of a split request, except for one more message.
	claim := memory.Claim{Bytes: memory.RequestCopies * total, Request: true, Urgent: true, Received: total}
	switch {
	case !b.complete():
		claim.Urgent, claim.Received, claim.Abort = false, 2*MaxMessageBytes, func() { go s.closeSlow(conn) }
	case query:
		claim.Bytes = 0
	}
	if r.memory, err = s.cfg.Budget.Reserve(stream.Context(), claim); err != nil {
		return r, &refused{mvcc.RetryLater, "the server is busy: " + err.Error()}
	}
	if !b.complete() {
		if err := s.receiveRest(stream, conn, &b); err != nil {
			return r, err
		}
		r.memory.Received()
	}
	r.head, r.body = head, b.data
	return r, nil
}

// receiveRest reads the further messages of a split request.
func (s *Server) receiveRest(stream grpc.ServerStream, conn *serverConn, b *body) error {
	defer s.limitTransfer(conn, RequestTimeout+time.Duration(b.total)*time.Second/SlowestRequest)()
	b.data = slices.Grow(b.data, b.total-len(b.data))
	for !b.complete() {
		var in message
		if err := stream.RecvMsg(&in); err != nil {
			return err
		}
		first, _ := in.first()
		err := b.add(&in, first)
		if in.free(); err != nil {
			return &refused{mvcc.Invalid, "the request cannot be read: " + err.Error()}
		}
	}
	return nil
}

// limitTransfer closes a connection unless stop is called within timeout. The request may be waiting
// for others on a slow link, so it gets a further RequestTimeout whenever the connection has
// delivered another MaxMessageBytes.
func (s *Server) limitTransfer(conn *serverConn, timeout time.Duration) (stop func()) {
	var mu sync.Mutex
	var timer *time.Timer // nil once stopped
	before := conn.bytesRead.Load()
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(timeout, func() {
		mu.Lock()
		defer mu.Unlock()
		switch now := conn.bytesRead.Load(); {
		case timer == nil:
		case now-before < MaxMessageBytes:
			go s.closeSlow(conn)
		default:
			before = now
			timer.Reset(RequestTimeout)
		}
	})
	return func() {
		mu.Lock()
		defer mu.Unlock()
		timer.Stop()
		timer = nil
	}
}

// closeSlow closes the connection of a client that sends too slowly, which frees the memory of all
// that client's partial requests.
func (s *Server) closeSlow(conn *serverConn) {
	s.cfg.Logger.Warn("closed a connection: timed out reading a request", "from", conn.Conn.RemoteAddr(), "node", conn.node(), "limit", RequestTimeout)
	_ = conn.Conn.Close()
}
