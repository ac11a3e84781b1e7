package zookeeper

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/api/zookeeper/internal/jute"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/kv/znode"
)

const testTimeout = 6 * time.Second

// sessionStore is a leader with one session. It records when that session was last renewed.
type sessionStore struct {
	Store
	server  *Server
	cutOff  atomic.Bool
	renewed atomic.Pointer[time.Time]
}

func (s *sessionStore) Trusted() error { return nil }

func (s *sessionStore) Connect(_ context.Context, c *znode.Connect) (*znode.SessionRef, error) {
	x := znode.NewTable().Txn(nil, 1, 0)
	ref, err := x.Connect(c)
	s.server.Changed(x.Commit(), nil)
	s.renewed.Store(new(time.Now()))
	return ref, err
}

func (s *sessionStore) Renew(ctx context.Context, _ *znode.Renew) (*znode.Renewed, error) {
	if s.cutOff.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	s.renewed.Store(new(time.Now()))
	return &znode.Renewed{}, nil
}

// backlogged returns a client's end of a connection on which 2 MiB of watch events are waiting,
// and the context of the server's end.
func backlogged(t *testing.T) (net.Conn, *sessionStore, context.Context) {
	store := &sessionStore{}
	s := New(Config{
		Store: store, MaxRequestBytes: 1 << 20, MaxSessionTimeout: testTimeout,
		Logger: slog.New(slog.DiscardHandler), Users: onePassword(""), Port: quietPort{}, Budget: testBudget(),
	})
	store.server = s
	client, socket := net.Pipe()
	go s.Serve(t.Context(), nil)
	go s.serveConn(t.Context(), socket)
	var e jute.Encoder
	e.Begin()
	e.Int(0)  // protocol version
	e.Long(0) // last zxid
	e.Int(int32(testTimeout.Milliseconds()))
	e.Long(0) // session
	e.Buffer(make([]byte, passwordBytes))
	e.End()
	client.Write(e.Bytes)
	if _, err := client.Read(make([]byte, 100)); err != nil {
		t.Fatal(err)
	}
	s.hub.mu.Lock()
	c := s.hub.conns[s.hub.tree.Zxid()]
	// Leave the events to the reply to a ping. A separate sender would make the connection wait for
	// a mutex, and the fake clock does not advance during such a wait.
	c.watcher.scheduled = true
	n := &notification{Type: znode.DataChanged, Path: strings.Repeat("/x", 512)}
	for range 2 << 10 {
		c.notify(n)
	}
	s.hub.mu.Unlock()
	client.Write(pings(1))
	return client, store, c.ctx
}

func pings(n int) []byte {
	var e jute.Encoder
	for range n {
		e.Begin()
		e.Int(xidPing)
		e.Int(int32(jute.Ping))
		e.End()
	}
	return e.Bytes
}

// repeat calls transfer with b at the given interval, until the connection fails.
func repeat(ctx context.Context, interval time.Duration, transfer func([]byte) (int, error), b []byte) {
	for {
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return
		}
		if _, err := transfer(b); err != nil {
			return
		}
	}
}

func TestSessionBehindBacklog(t *testing.T) {
	const overflow = maxLookaheadBytes / 4 // more pings than the server reads ahead
	for name, test := range map[string]struct {
		requests      int // how many requests the client sends at a time
		reads, cutOff bool
		want          error
	}{
		"pinging":                    {requests: 1, reads: true},
		"pinging without reading":    {requests: 1},
		"many requests":              {requests: overflow, reads: true},
		"many requests, no progress": {requests: overflow, want: errBacklog},
		"frozen":                     {reads: true, want: errSilent},
		"cut off":                    {requests: 1, reads: true, cutOff: true, want: errNotRenewed},
		"cut off with many requests": {requests: overflow, reads: true, cutOff: true, want: errNotRenewed},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, store, ctx := backlogged(t)
				store.cutOff.Store(test.cutOff)
				if test.requests > 0 {
					go repeat(ctx, testTimeout/3, client.Write, pings(test.requests))
				}
				if test.reads {
					go repeat(ctx, time.Second/4, client.Read, make([]byte, 4<<10))
				}
				select {
				case <-ctx.Done():
				case <-time.After(10 * testTimeout):
				}
				if got := context.Cause(ctx); got != test.want {
					t.Errorf("the connection ended with %v, want %v", got, test.want)
				}
				age := time.Since(*store.renewed.Load())
				if expired := age >= testTimeout; expired != (test.want == errSilent) {
					t.Errorf("the last renewal was %v ago", age)
				}
			})
		})
	}
}

func TestDisconnectDiscardsOutputOfEndangeredSession(t *testing.T) {
	for name, test := range map[string]struct {
		age            time.Duration
		cause          error
		closing, reset bool
	}{
		"recently renewed": {cause: errReplaced},
		"not renewed":      {age: 3 * testTimeout / 4, cause: errNotRenewed, reset: true},
		"expired":          {cause: errSessionEnded, reset: true},
		"closed by client": {cause: errSessionEnded, closing: true},
	} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		client, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		socket, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		c := &conn{socket: tls.Server(socket, nil), timeout: testTimeout}
		c.ctx, c.close = context.WithCancelCause(t.Context())
		c.established.Store(true)
		c.closing.Store(test.closing)
		c.renewal.acknowledged.Store(new(time.Now().Add(-test.age)))
		c.close(test.cause)
		c.closeSocket()
		if _, err := client.Read(make([]byte, 1)); errors.Is(err, io.EOF) == test.reset {
			t.Errorf("%s: the client got %v, want a reset: %t", name, err, test.reset)
		}
	}
}

// quietPort records nothing.
type quietPort struct{}

func (quietPort) Denied(string, error)            {}
func (quietPort) Failed(string, error)            {}
func (quietPort) Measure(string, time.Time, bool) {}

func testBudget() *memory.Budget {
	return memory.NewAgentBudget(func() memory.Limit { return memory.None })
}
