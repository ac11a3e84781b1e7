package rpc

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/internal/mvcc"
)

// limit is the timeout of every wait in these tests.
const limit = time.Minute

// handler is a Handler whose methods call the functions in its fields.
type handler struct {
	apply func(ctx context.Context, r *ApplyRequest) ([]byte, error)
	query func(ctx context.Context, r *QueryRequest, send func(Reply) error) error
}

func (h handler) Apply(ctx context.Context, r *ApplyRequest) ([]byte, error) { return h.apply(ctx, r) }
func (h handler) Query(ctx context.Context, r *QueryRequest, send func(Reply) error) error {
	return h.query(ctx, r, send)
}

// echoing is a handler that returns the body of each request.
var echoing = handler{
	apply: func(_ context.Context, r *ApplyRequest) ([]byte, error) { return r.Command, nil },
	query: func(_ context.Context, r *QueryRequest, send func(Reply) error) error {
		return send(Reply{Meta: mvcc.Meta{Index: 1}, Body: r.Query})
	},
}

// node is a server port with a Server behind it.
type node struct {
	mux    *Mux
	server *Server
	stop   func() error // stops the Server and returns the error of Run
}

func (n *node) address() string { return n.mux.cfg.Listener.Addr().String() }

// start runs node "a" of cluster blue. change, if not nil, can modify its configuration.
func start(t testing.TB, h Handler, change func(*MuxConfig, *ServerConfig)) *node {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	mc := MuxConfig{Listener: listener, ID: "a", Cluster: FixedCluster(blue)}
	sc := ServerConfig{Handler: h, StopTimeout: limit}
	if change != nil {
		change(&mc, &sc)
	}
	n := &node{mux: newMux(mc)}
	sc.Listener = n.mux.Calls()
	n.server = newServer(sc)
	n.mux.calls.served.Store(true) // a hello may come before the first Accept
	ctx, cancel := context.WithCancel(context.Background())
	muxCtx, cancelMux := context.WithCancel(context.Background())
	ended, muxEnded := make(chan error, 1), make(chan error, 1)
	go func() { ended <- n.server.Run(ctx) }()
	go func() { muxEnded <- n.mux.Run(muxCtx) }()
	n.stop = sync.OnceValue(func() error { cancel(); return <-ended })
	t.Cleanup(func() {
		_ = n.stop() // tests that care about the error call stop themselves
		cancelMux()
		if err := <-muxEnded; err != nil {
			t.Errorf("Run of the Mux: %v", err)
		}
	})
	return n
}

// client returns a Client of node "b" that calls n. change, if not nil, can modify its
// configuration.
func client(t testing.TB, n *node, change func(*ClientConfig)) *Client {
	t.Helper()
	cfg := ClientConfig{Logger: discard, Dialer: completeDialer(Dialer{ID: "b", Cluster: FixedCluster(blue), Servers: resolver(func(string) (string, error) { return n.address(), nil })})}
	if change != nil {
		change(&cfg)
	}
	c := NewClient(cfg)
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	})
	return c
}

func await[T any](t testing.TB, what string, from <-chan T) T {
	t.Helper()
	select {
	case v := <-from:
		return v
	case <-time.After(limit):
		t.Fatalf("waited %v for %s", limit, what)
		panic("unreachable")
	}
}

// pattern returns n bytes in a pattern that reveals any misplaced byte.
func pattern(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(i*7 + i>>8)
	}
	return b
}

// sizes lists body sizes around each threshold at which the encoding changes.
var sizes = []int{0, 1, 300, inlineBytes - 1, inlineBytes, inlineBytes + 1, 20 << 10,
	MaxMessageBytes - 60, MaxMessageBytes - 20, MaxMessageBytes - 2, MaxMessageBytes - 1, MaxMessageBytes, MaxMessageBytes + 1,
	2 * MaxMessageBytes, 200 << 10,
	partBytes - 20, partBytes - 2, partBytes, partBytes + 1, LargeBytes, LargeBytes + 1, 3 << 20}
