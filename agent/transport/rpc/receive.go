package rpc

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
)

// intake limits the memory of one class of large requests. A split request first waits for room for
// its bytes, and then, like any other write, for room for its copies. A slow upload therefore holds
// little, and never delays a request that has arrived.
type intake struct{ arriving, executing *memory.Budget }

// intakes has one intake for each step of a write's route. A request keeps its memory while it waits
// for the next server. If two steps shared an intake, servers that write to each other would deadlock.
// The budget of the HTTP port is separate too, so that stalled clients there cannot hold up agents.
type intakes struct{ direct, forwarded, outbound, inbound intake }

func newIntakes(limit func() memory.Limit) (all intakes) {
	capacity := func() int64 { return limit().InFlight() / intakeShare }
	for _, i := range []*intake{&all.direct, &all.forwarded, &all.outbound, &all.inbound} {
		*i = intake{memory.NewBudget(capacity), memory.NewBudget(capacity)}
	}
	return all
}

func (all *intakes) of(conn *serverConn, head *request) intake {
	switch {
	case conn.remote:
		return all.inbound
	case head.datacenter != "":
		return all.outbound
	case head.forwarded:
		return all.forwarded
	}
	return all.direct
}

// incoming is a request that a server has read. The caller of [Server.receive] must release memory.
type incoming struct {
	head   request
	body   []byte
	memory *memory.Reservation
}

// receive reads a request, and reassembles it if it is split.
func (s *Server) receive(stream grpc.ServerStream, conn *serverConn, query bool) (r incoming, err error) {
	var b body
	if r.head, b, err = s.receiveFirst(stream, conn, query); err != nil {
		return r, err
	}
	if conn.outsider && (!query || !b.complete() || !bytes.Equal(b.data, s.cfg.PublicQuery)) {
		return r, &refused{mvcc.ShuttingDown, StatusNoKey.String()}
	}
	budgets := s.intakes.of(conn, &r.head)
	claim := memory.Claim{Bytes: memory.RequestCopies * b.total}
	if b.complete() { // it may be a check's result, which must not wait behind large writes
		claim.Request, claim.Urgent, claim.Received = true, true, b.total
	} else {
		// During this wait, flow control holds back all but one more message.
		arriving, err := s.reserve(stream.Context(), budgets.arriving, memory.Claim{Bytes: b.total, Request: true, Received: 2 * MaxMessageBytes})
		if err != nil {
			return r, err
		}
		defer arriving.Release()
		if err := s.receiveRest(stream, conn, &b); err != nil {
			return r, err
		}
	}
	if r.body = b.data; !query { // a query may block for minutes
		r.memory, err = s.reserve(stream.Context(), budgets.executing, claim)
	}
	return r, err
}

// reserve waits for memory, unless the server stops first.
func (s *Server) reserve(ctx context.Context, budget *memory.Budget, claim memory.Claim) (*memory.Reservation, error) {
	if claim.Bytes <= memory.Small {
		return nil, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.stopping, cancel)()
	reservation, err := budget.Reserve(ctx, claim)
	if err != nil && s.stopping.Err() != nil {
		err = &refused{errStopping.Code, errStopping.Text}
	}
	return reservation, err
}

// receiveFirst reads the first message of a request.
func (s *Server) receiveFirst(stream grpc.ServerStream, conn *serverConn, query bool) (head request, b body, err error) {
	defer s.receiving.Add(-1)
	if s.receiving.Add(1) > MaxReceiving {
		return head, b, busy("too many incoming requests", MaxReceiving)
	}
	defer s.limitTransfer(conn, RequestTimeout)()
	var in message
	if err := stream.RecvMsg(&in); err != nil {
		return head, b, err
	}
	defer in.free()
	first, beyond := in.first()
	head, part, total, err := decodeRequest(first, beyond, query, conn.node())
	if err != nil {
		return head, b, &refused{mvcc.Invalid, "the request cannot be read: " + err.Error()}
	}
	return head, body{in.copyFrom(part), total}, nil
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
