// Package relay connects the etcd and ZooKeeper clients of a client agent to a server. It only
// copies bytes, so TLS, authentication and ordering are implemented once, on servers.
package relay

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/sys/tcpmss"
	"github.com/muster-sd/muster/internal/sys/tcpreset"
)

const (
	// serverTimeout bounds a dial or a health probe. It must exceed the longest supported round
	// trip between a client agent and a server, which is 1.2 seconds.
	serverTimeout = 2 * time.Second
	// checkInterval is how often the relay probes the health of a server to which it has open
	// connections.
	checkInterval = 500 * time.Millisecond
	// maxFailedProbes is the number of consecutive failed health probes after which a server's
	// connections are closed, so that their clients reconnect to a healthy server.
	maxFailedProbes = 3
	// maxFailingTime is how long probes may fail before the connections are closed, even if fewer
	// than maxFailedProbes have failed. Each probe of an unresponsive server takes serverTimeout.
	maxFailingTime = 2 * serverTimeout
	// busyBytes is how much the relay must transfer to or from a server during the failed probes
	// for the transfer to count as their cause.
	busyBytes = 16 << 10
	// busyTimeout bounds a call of [Servers.CutOff], whose response waits behind that transfer.
	busyTimeout = 4 * time.Second
	// resetCheckInterval is how often the relay checks whether a server has reset a connection
	// whose client is still receiving output.
	resetCheckInterval = 100 * time.Millisecond
	// drainTimeout is how long a server may go on sending after its client has finished.
	drainTimeout = 30 * time.Second
	// acceptPause is the delay after an Accept error, such as a lack of file descriptors.
	acceptPause = 100 * time.Millisecond
)

// ErrNoServer reports that no server is alive and has a listener that the agent can reach.
var ErrNoServer = errors.New("no live server has a reachable listener")

// ErrNoTunnel is returned by [Servers.Tunnel] if the relay must connect to the server's listener.
var ErrNoTunnel = errors.New("the server port does not carry this connection")

// Server is a server's node ID and the address of its listener.
type Server struct{ ID, Addr string }

// Servers are the servers to which a [Relay] can connect. [Cluster] implements it.
type Servers interface {
	// List returns the live servers, best first.
	List() []Server
	// Healthy reports whether a server responds and has a leader.
	Healthy(ctx context.Context, id string) bool
	// CutOff reports whether a server says that it has lost contact with the leader. It returns
	// false if the server does not respond.
	CutOff(ctx context.Context, id string) bool
	// Admit returns an error if the agent must not use a server's data.
	Admit(ctx context.Context, s Server) error
	// Tunnel connects to a server's front end through its server port, or returns [ErrNoTunnel].
	// timeout limits the opening of the connection.
	Tunnel(ctx context.Context, id string, timeout time.Duration) (net.Conn, error)
	// Explain returns the error to report for a client whose last connection attempt failed with err.
	Explain(err error) error
}

// Relay relays the connections of one protocol.
type Relay struct {
	Servers Servers
	// Rejected is called for a client that could not be connected to any server.
	Rejected func(client net.Addr, err error)

	tasks     sync.WaitGroup
	mu        sync.Mutex
	upstreams map[Server]*upstream
}

// upstream tracks the relayed connections to one server. Canceling its context closes all of them.
type upstream struct {
	ctx    context.Context
	cancel context.CancelFunc
	conns  int
	bytes  atomic.Int64 // relayed in both directions
}

// Serve relays until ctx is done, and then closes the listeners and all connections.
func (r *Relay) Serve(ctx context.Context, listeners []net.Listener) {
	r.upstreams = map[Server]*upstream{}
	for _, l := range listeners {
		r.tasks.Go(func() { r.accept(ctx, l) })
	}
	<-ctx.Done()
	for _, l := range listeners {
		_ = l.Close()
	}
	r.tasks.Wait()
}

func (r *Relay) accept(ctx context.Context, l net.Listener) {
	for {
		client, err := l.Accept()
		if err == nil {
			r.tasks.Go(func() { r.relay(ctx, client) })
		} else if !backoff.Sleep(ctx, acceptPause) {
			return
		}
	}
}

func (r *Relay) relay(ctx context.Context, client net.Conn) {
	defer client.Close()
	server, conn, err := r.connect(ctx)
	if err != nil {
		if ctx.Err() == nil {
			r.Rejected(client.RemoteAddr(), r.Servers.Explain(err))
		}
		return
	}
	defer conn.Close()
	u := r.acquire(ctx, server)
	defer r.release(server, u)
	stop := context.AfterFunc(u.ctx, func() {
		tcpreset.Reset(client)
		_, _ = client.Close(), conn.Close()
	})
	defer stop()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p := &pair{client: client, server: conn, upstream: u}
	r.tasks.Go(func() { p.sendRequests(ctx) })
	p.sendResponses()
}

// connect dials the best healthy server. If no healthy server can be reached, it tries all live
// servers, because status requests and serializable reads work without a leader.
func (r *Relay) connect(ctx context.Context) (Server, net.Conn, error) {
	servers, err := r.Servers.List(), ErrNoServer
	for _, dial := range []func(context.Context, Server) (net.Conn, error){r.dialIfHealthy, r.dial} {
		for _, s := range servers {
			var conn net.Conn
			if conn, err = dial(ctx, s); err == nil {
				return s, conn, nil
			}
		}
	}
	return Server{}, nil, err
}

// dialIfHealthy probes a server while it dials, which saves a distant client one round trip.
func (r *Relay) dialIfHealthy(ctx context.Context, s Server) (net.Conn, error) {
	dialing, cancel := context.WithCancel(ctx)
	defer cancel()
	var probe sync.WaitGroup
	probe.Go(func() {
		if !r.healthy(ctx, s) {
			cancel()
		}
	})
	conn, err := r.dial(dialing, s)
	if probe.Wait(); err == nil && dialing.Err() != nil {
		_ = conn.Close()
		return nil, dialing.Err()
	}
	return conn, err
}

func (r *Relay) dial(ctx context.Context, s Server) (net.Conn, error) {
	if err := r.Servers.Admit(ctx, s); err != nil {
		return nil, err
	}
	if conn, err := r.Servers.Tunnel(ctx, s.ID, serverTimeout); !errors.Is(err, ErrNoTunnel) {
		return conn, err
	}
	dialer := net.Dialer{Timeout: serverTimeout, Control: tcpmss.Limit}
	return dialer.DialContext(ctx, "tcp", s.Addr)
}

func (r *Relay) healthy(ctx context.Context, s Server) bool {
	ctx, cancel := context.WithTimeout(ctx, serverTimeout)
	defer cancel()
	return r.Servers.Healthy(ctx, s.ID)
}

func (r *Relay) acquire(ctx context.Context, s Server) *upstream {
	r.mu.Lock()
	defer r.mu.Unlock()
	u := r.upstreams[s]
	if u == nil || u.ctx.Err() != nil {
		u = &upstream{}
		u.ctx, u.cancel = context.WithCancel(ctx)
		r.upstreams[s] = u
		r.tasks.Go(func() {
			r.awaitFailure(u.ctx, s, &u.bytes)
			u.cancel()
		})
	}
	u.conns++
	return u
}

func (r *Relay) release(s Server, u *upstream) {
	r.mu.Lock()
	defer r.mu.Unlock()
	u.conns--
	if u.conns > 0 {
		return
	}
	if u.cancel(); r.upstreams[s] == u {
		delete(r.upstreams, s)
	}
}

// awaitFailure blocks until the connections to s should be closed. That is when s is no longer
// alive, or stays unhealthy while another server is healthy. The relay must close them itself,
// because neither a dead host nor a partitioned server would.
//
// A large transfer can fill the queue of a slow link, so that probes time out. While the counter
// relayed shows such a transfer, the server is unhealthy only if it says that it is cut off.
func (r *Relay) awaitFailure(ctx context.Context, s Server, relayed *atomic.Int64) {
	better := func(other Server) bool { return other != s && r.healthy(ctx, other) }
	var began time.Time // when the first of the consecutive failed probes began
	var before int64    // the value of relayed at that time
	for failures := 0; backoff.Sleep(ctx, checkInterval) && slices.Contains(r.Servers.List(), s); {
		if failures == 0 {
			began, before = time.Now(), relayed.Load()
		}
		switch failures++; {
		case r.healthy(ctx, s):
			failures = 0
		case failures < maxFailedProbes && time.Since(began) < maxFailingTime:
			// It is too early to decide.
		case relayed.Load()-before >= busyBytes && !r.cutOff(ctx, s):
			failures = 0
		case slices.ContainsFunc(r.Servers.List(), better):
			return
		}
	}
}

func (r *Relay) cutOff(ctx context.Context, s Server) bool {
	ctx, cancel := context.WithTimeout(ctx, busyTimeout)
	defer cancel()
	return r.Servers.CutOff(ctx, s.ID)
}
