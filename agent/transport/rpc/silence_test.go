package rpc

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/internal/testenv"
)

// stoppable is a connection to a simulated process. While that process is stopped, writes succeed
// but nothing can be read.
type stoppable struct {
	net.Conn
	lives  process
	closed chan struct{}
	once   sync.Once
}

func (s *stoppable) Read(b []byte) (int, error) {
	n, err := s.Conn.Read(b)
	select {
	case s.lives <- struct{}{}:
		<-s.lives
		return n, err
	case <-s.closed:
		return 0, net.ErrClosed
	}
}

func (s *stoppable) Close() error {
	s.once.Do(func() { close(s.closed) })
	return s.Conn.Close()
}

// process simulates the server process of a test's connections. The channel is full while the
// process is stopped.
type process chan struct{}

func newProcess() process { return make(process, 1) }

func (p process) stop()      { p <- struct{}{} }
func (p process) continues() { <-p }

// dial connects to the process.
func (p process) dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return &stoppable{Conn: conn, lives: p, closed: make(chan struct{})}, nil
}

// TestSilentServer stops a server's process. Pending calls must fail soon, and new calls
// immediately, until the process resumes.
func TestSilentServer(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	waits := make(chan struct{}, 1)
	n := start(t, handler{apply: echoing.apply, query: func(ctx context.Context, r *QueryRequest, send func(Reply) error) error {
		if r.Short {
			return send(Reply{})
		}
		waits <- struct{}{}
		<-ctx.Done()
		return ctx.Err()
	}}, nil)
	p := newProcess()
	c := client(t, n, func(c *ClientConfig) { c.Net = p.dial })
	if _, err := c.Apply(t.Context(), "a", &ApplyRequest{}); err != nil {
		t.Fatal(err)
	}
	blocked := make(chan error, 1)
	go func() { blocked <- c.Query(t.Context(), "a", &QueryRequest{}, nil) }()
	await(t, "the blocking query", waits)

	p.stop()
	began := time.Now()
	_, err := c.Apply(t.Context(), "a", &ApplyRequest{})
	silence, ok := errors.AsType[*Silence](err)
	if !Lost(err) || Unsent(err) || !ok || silence.To != "a" || silence.For < silenceChecks*silenceCheckInterval {
		t.Errorf("after %v: %v", time.Since(began), err)
	}
	err = await(t, "the blocking query", blocked)
	if _, ok := errors.AsType[*Silence](err); !Lost(err) || !ok {
		t.Errorf("the blocking query ended with %v", err)
	}
	for _, err := range []error{
		func() error { _, err := c.Apply(t.Context(), "a", &ApplyRequest{}); return err }(),
		c.Query(t.Context(), "a", &QueryRequest{}, func(Reply) error { return nil }),
	} {
		if _, ok := errors.AsType[*Silence](err); !ok || !Unsent(err) || !strings.Contains(err.Error(), `server "a" has been unresponsive for`) {
			t.Errorf("a call to a server that is known to be silent: %v", err)
		}
	}
	if c.Reachable("a") {
		t.Error("a silent server counts as reachable")
	}

	p.continues()
	for deadline := time.Now().Add(limit); ; time.Sleep(time.Millisecond) {
		_, err := c.Apply(t.Context(), "a", &ApplyRequest{})
		if err == nil {
			break
		}
		if !Unsent(err) || time.Now().After(deadline) {
			t.Fatalf("the process goes on: %v", err)
		}
	}
	if !c.Reachable("a") {
		t.Error("a server that answers does not count as reachable")
	}
}

// TestSlowServerIsNotSilent checks that a server does not count as unresponsive merely because a
// handler is slow, as it is on a slow disk.
func TestSlowServerIsNotSilent(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	release := make(chan struct{})
	n := start(t, handler{apply: func(context.Context, *ApplyRequest) ([]byte, error) {
		<-release
		return []byte("done"), nil
	}}, nil)
	c := client(t, n, nil)
	time.AfterFunc((silenceChecks+5)*silenceCheckInterval, func() { close(release) })
	if got, err := c.Apply(t.Context(), "a", &ApplyRequest{}); string(got) != "done" {
		t.Errorf("%q %v", got, err)
	}
}

// TestNobodyMonitorsAnIdleConnection checks that a connection's monitor stops when no call is
// waiting, so that idle connections cost no CPU time.
func TestNobodyMonitorsAnIdleConnection(t *testing.T) {
	n := start(t, echoing, nil)
	c := client(t, n, nil)
	if _, err := c.Apply(t.Context(), "a", &ApplyRequest{}); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(limit); ; time.Sleep(time.Millisecond) {
		c.mu.Lock()
		watched := c.links["a"].conn.hasMonitor
		c.mu.Unlock()
		if !watched {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal("the connection is still monitored")
		}
	}
}

func TestUnacked(t *testing.T) {
	one, two := net.Pipe()
	defer one.Close()
	defer two.Close()
	if n := unacked(one); n != 0 {
		t.Errorf("%d bytes in a pipe", n)
	}
}

// A connection that carries as many calls as the client allows can still be pinged.
func TestPingOnFullConnection(t *testing.T) {
	testenv.Long(t)
	started := make(chan error, 2*MaxStreams)
	n := start(t, handler{query: func(ctx context.Context, _ *QueryRequest, _ func(Reply) error) error {
		started <- nil
		<-ctx.Done()
		return ctx.Err()
	}}, nil)
	c := client(t, n, nil)
	for range MaxStreams {
		go func() { started <- c.Query(t.Context(), "a", &QueryRequest{}, nil) }()
		if err := <-started; err != nil && !Unsent(err) {
			t.Fatal(err)
		}
	}
	c.mu.Lock()
	conn := c.links["a"].conn
	c.mu.Unlock()
	if err := c.ping(conn); err != nil {
		t.Errorf("ping with %d calls: %v", n.server.calls.Load(), err)
	}
}
