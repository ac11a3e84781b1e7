package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/agent/internal/tlsconn"
	"github.com/muster-sd/muster/agent/listen"
)

// MuxConfig is what a [Mux] is made of.
type MuxConfig struct {
	// Listener is the server port. The Mux owns it and closes it.
	Listener net.Listener
	// ID is the node ID of this agent, 1 to [MaxIDBytes] bytes: connections
	// that mean another are refused.
	ID string
	// Cluster returns the ID of this agent's cluster, or zeros while it is
	// not known. Nil means never known.
	Cluster func() [16]byte
	// Recovered reports whether the cluster began with a recovery. All of its servers then know its ID before they use Raft,
	// so a dialer that does not is a former server of a release before 0.8. It may be nil.
	Recovered func() bool
	// Security returns the current TLS settings. Open connections that they reject are
	// closed. Nil disables TLS.
	Security func() Security
	// ConnsPerClient is how many connections of one protocol an IP address may
	// have at once, and Conns how many all have; zeros are
	// [DefaultConnsPerClient] and [DefaultConns].
	ConnsPerClient, Conns int
	// HandshakeTimeout is how long a connection may take to the end of its hello;
	// zero is [HandshakeTimeout].
	HandshakeTimeout time.Duration
	// Members returns the number of agents, which raises Conns and [MaxHandshakes]. It may be nil.
	Members func() int
	// IsServer reports whether an address is another server's. Only the per-address handshake limit
	// applies to those, so that reconnecting client agents cannot block an election. It may be nil.
	IsServer func(netip.Addr) bool
	// Logger takes what went wrong; nil drops it.
	Logger *slog.Logger
}

// Mux shares the server port: it reads the hello of each connection and hands
// the connection to the listener of its protocol.
type Mux struct {
	cfg     MuxConfig
	raft    *queue
	calls   *queue
	signing *queue
	pacer   *pacer
	claim   claim

	mu          sync.Mutex
	handshaking map[net.Conn]netip.Addr // connections whose hello is not finished, and where they come from
	closed      bool
	warned      time.Time // when a refusal was last logged as a warning

	open      listen.Counter[source]    // connections in their hello or handed out
	tracker   tlsconn.Tracker[Security] // connections handed out
	connects  *rate.Limiter             // counts completed handshakes of client agents
	perClient atomic.Int64              // the limit for each protocol and address
}

// source is what connections are counted by: the protocol, which is zero in the
// hello, and the address that they come from, which is the zero one for the sum of
// all.
type source struct {
	protocol byte
	from     netip.Addr
}

// NewMux returns a Mux on the listener of cfg. Nothing is accepted before Run.
func NewMux(cfg MuxConfig) *Mux {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Cluster == nil {
		cfg.Cluster = func() [16]byte { return [16]byte{} }
	}
	if cfg.Security == nil {
		cfg.Security = func() Security { return Security{} }
	}
	if cfg.Conns <= 0 {
		cfg.Conns = DefaultConns
	}
	if cfg.HandshakeTimeout <= 0 {
		cfg.HandshakeTimeout = HandshakeTimeout
	}
	m := &Mux{
		cfg:         cfg,
		raft:        newQueue(cfg.Listener.Addr(), AcceptBacklog),
		calls:       newQueue(cfg.Listener.Addr(), callsBacklog),
		signing:     newQueue(cfg.Listener.Addr(), callsBacklog),
		pacer:       newPacer(),
		connects:    newConnectLimiter(),
		handshaking: make(map[net.Conn]netip.Addr),
	}
	m.calls.lazy, m.signing.lazy = true, true
	m.SetConnsPerClient(cfg.ConnsPerClient)
	return m
}

// Raft returns the listener of connections that speak [ProtocolRaft]. Closing
// it refuses further ones; the connections it gave out belong to their taker.
func (m *Mux) Raft() net.Listener { return m.raft }

// Calls returns the listener of connections that speak [ProtocolCalls], as
// Raft does for its own. Nobody is served before its first Accept.
func (m *Mux) Calls() net.Listener { return m.calls }

// SetConnsPerClient changes how many connections of one protocol an IP address
// may have; those that are there stay. Zero is [DefaultConnsPerClient].
func (m *Mux) SetConnsPerClient(n int) {
	if n <= 0 {
		n = DefaultConnsPerClient
	}
	m.perClient.Store(int64(n))
}

// Run serves the port until ctx ends or Close is called, which give nil, or
// until the listener fails. It then closes what was not handed out, and returns
// when all its goroutines have.
func (m *Mux) Run(ctx context.Context) error {
	if len(m.cfg.ID) == 0 || len(m.cfg.ID) > MaxIDBytes {
		return errors.Join(fmt.Errorf("the node ID %q has %d bytes; it must have 1 to %d", m.cfg.ID, len(m.cfg.ID), MaxIDBytes), m.Close())
	}
	release := context.AfterFunc(ctx, func() { _ = m.Close() })
	defer release()
	var tasks sync.WaitGroup
	tracking, stopTracking := context.WithCancel(ctx)
	tasks.Go(func() { m.tracker.Run(tracking, m.cfg.Security, m.cfg.Logger) })
	err := m.accept(ctx, &tasks)
	stopTracking()
	err = errors.Join(err, m.Close())
	tasks.Wait()
	return err
}

// Close stops the port and all that wait on it. Connections that were handed
// out stay open. It may be called more than once.
func (m *Mux) Close() error {
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		return nil
	}
	m.closed = true
	for conn := range m.handshaking {
		_ = conn.Close()
	}
	m.mu.Unlock()
	_ = m.raft.Close()
	_ = m.calls.Close()
	_ = m.signing.Close()
	if err := m.cfg.Listener.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
		return fmt.Errorf("cannot close the server port: %w", err)
	}
	return nil
}

// accept takes connections until the listener is closed.
func (m *Mux) accept(ctx context.Context, handshakes *sync.WaitGroup) error {
	pause := acceptRetryMin
	for {
		conn, err := m.cfg.Listener.Accept()
		switch {
		case err == nil:
			pause = acceptRetryMin
			m.startHandshake(conn, handshakes)
		case m.isClosed():
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("the server port was closed: %w", err)
		default:
			m.cfg.Logger.Error("cannot accept a connection", "error", err, "retry_in", pause)
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(pause):
			}
			pause = backoff.Next(pause, acceptRetryMax)
		}
	}
}

// startHandshake starts the handshake of one connection, if there is room for it.
func (m *Mux) startHandshake(conn net.Conn, handshakes *sync.WaitGroup) {
	from := listen.ClientAddr(conn)
	limit, server := clusterSize(m.cfg.Members).maxHandshakes(), m.isServer(from)
	tooFast := m.paced(from) && (m.connects.Tokens() < 1 || m.pacer.backlogged()) // refused before the cost of TLS
	m.mu.Lock()
	closed := m.closed
	room := !closed && !tooFast && (server || len(m.handshaking) < limit) && m.count(0, from, MaxHandshakesPerClient)
	if room {
		m.handshaking[conn] = from
	}
	m.mu.Unlock()
	switch {
	case closed:
		_ = conn.Close()
	case !room:
		// The answer fits any send buffer, and nobody waits here for it to
		// be read: being refused must cost less than being served.
		_ = conn.SetDeadline(time.Now().Add(lingerTimeout))
		_, _ = conn.Write(m.refusal(StatusBusy))
		_ = conn.Close()
		m.cfg.Logger.Log(context.Background(), m.refusalLevel(), "refused a connection: too many handshakes", "from", conn.RemoteAddr(),
			"limit", limit, "limit_per_client", MaxHandshakesPerClient, "rate_limited", tooFast)
	default:
		handshakes.Go(func() { m.handshake(conn, from) })
	}
}

// count counts one more connection of a client, unless it has limit already. There
// is no limit for clients without an address.
func (m *Mux) count(protocol byte, from netip.Addr, limit int) bool {
	return !from.IsValid() || m.open.Add(source{protocol, from}, limit)
}

// uncount takes back what count counted.
func (m *Mux) uncount(protocol byte, from netip.Addr) {
	if from.IsValid() {
		m.open.Remove(source{protocol, from})
	}
}

// admit counts a connection that is to be handed out, if the limits allow it.
func (m *Mux) admit(protocol byte, from netip.Addr) bool {
	if !m.open.Add(source{protocol: protocol}, m.cfg.Conns+clusterSize(m.cfg.Members).agents()) {
		return false
	}
	if !m.count(protocol, from, int(m.perClient.Load())) {
		m.open.Remove(source{protocol: protocol})
		return false
	}
	return true
}

// release takes back what admit counted.
func (m *Mux) release(protocol byte, from netip.Addr) {
	m.open.Remove(source{protocol: protocol})
	m.uncount(protocol, from)
}

// handshake reads one hello, answers it, and hands the connection on.
func (m *Mux) handshake(raw net.Conn, from netip.Addr) {
	defer m.endHandshake(raw)
	yield := m.yieldFor(from)
	yield()
	_ = raw.SetDeadline(time.Now().Add(m.cfg.HandshakeTimeout))
	security := m.cfg.Security()
	conn, status := m.negotiateTLS(raw, security)
	if conn == nil {
		return
	}
	if status == StatusNoTLS {
		m.refuse(conn, hello{}, status, nil)
		return
	}
	h, err := readHello(conn)
	undecided := h.protocol != protocolRemote && h.cluster != [16]byte{} && m.cfg.Cluster() == [16]byte{}
	if judged := m.checkHello(h, err); status == StatusAccepted || err != nil {
		status = judged
	}
	if status == StatusAccepted {
		status = checkProtocol(conn, h.protocol)
	}
	remote := h.protocol == protocolRemote
	server := !remote && security.isServerPeer(conn)
	if status == StatusAccepted && h.protocol == ProtocolRaft && !server {
		status = StatusNoServer
	}
	if status == StatusAccepted && h.protocol == ProtocolCalls && m.paced(from) && !m.connects.Allow() {
		status = StatusBusy
	}
	if status == StatusAccepted && !m.admit(h.protocol, from) {
		status = StatusTooMany
	}
	claims := status == StatusAccepted && undecided && h.protocol == ProtocolRaft
	if claims && !m.claim.acquire(h.cluster) {
		m.release(h.protocol, from)
		status = StatusWrongCluster
	}
	if status != StatusAccepted {
		m.refuse(conn, h, status, err)
		return
	}
	taken := &acceptedConn{client: !server, remote: remote, yield: yield, Conn: listen.AfterClose(conn, func() {
		m.tracker.Remove(raw)
		m.release(h.protocol, from)
		if claims {
			m.claim.release()
		}
	})}
	if undecided {
		taken.foreign = func() bool { return !sameCluster(h.cluster, m.cfg.Cluster()) }
	}
	established := time.Now()
	m.tracker.Add(raw, security, func(next Security) error {
		if h.protocol == protocolSign {
			return nil // it has no certificate, and ends within seconds
		}
		err := next.recheck(conn, server, established)
		taken.draining.Store(err != nil)
		return err
	})
	if _, err := conn.Write([]byte{byte(StatusAccepted)}); err != nil {
		_ = taken.Close()
		return
	}
	_ = conn.SetDeadline(time.Time{})
	m.endHandshake(raw) // from here on it is its taker's to close
	if err := m.queueOf(h.protocol).put(taken); err != nil {
		_ = taken.Close()
	}
}

// endHandshake forgets a connection whose handshake is over.
func (m *Mux) endHandshake(conn net.Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if from, ok := m.handshaking[conn]; ok {
		delete(m.handshaking, conn)
		m.uncount(0, from)
	}
}

// queueOf returns the queue of a protocol, or nil if there is no such.
func (m *Mux) queueOf(protocol byte) *queue {
	switch protocol {
	case ProtocolRaft:
		return m.raft
	case ProtocolCalls, protocolRemote:
		return m.calls
	case protocolSign:
		return m.signing
	}
	return nil
}

// checkHello decides how a hello, or the failure to read it, is answered.
func (m *Mux) checkHello(h hello, err error) Status {
	switch {
	case errors.Is(err, errUnknownForm):
		return StatusUnknownForm
	case err != nil:
		return StatusMalformed
	case h.protocol == protocolFrames:
		return StatusNotServed
	case m.queueOf(h.protocol) == nil:
		return StatusUnknownProtocol
	case h.protocol != protocolRemote && !sameCluster(h.cluster, m.cfg.Cluster()):
		return StatusWrongCluster
	case h.protocol == ProtocolRaft && h.cluster == [16]byte{} && m.cfg.Recovered != nil && m.cfg.Recovered():
		return StatusWrongCluster
	case h.target != m.cfg.ID:
		return StatusWrongTarget
	}
	return m.queueOf(h.protocol).status()
}

// refuse answers a hello that is not accepted, and ends its connection.
func (m *Mux) refuse(conn net.Conn, h hello, status Status, cause error) {
	defer conn.Close()
	if m.isClosed() || (errors.Is(cause, io.EOF) && h == (hello{})) {
		return // nothing was said: a port check
	}
	level := slog.LevelDebug // who comes before this server is ready comes again
	if status != StatusNotServed {
		level = m.refusalLevel()
	}
	args := []any{"reason", status.String(), "from", conn.RemoteAddr(), "protocol", h.protocol, "form", h.form,
		"wanted_node", h.target, "wanted_cluster", clusterText(h.cluster), "cluster", clusterText(m.cfg.Cluster())}
	if cause != nil {
		args = append(args, "error", cause)
	}
	m.cfg.Logger.Log(context.Background(), level, "refused a connection", args...)
	_ = conn.SetDeadline(time.Now().Add(lingerTimeout))
	if _, err := conn.Write(m.refusal(status)); err != nil {
		return
	}
	if half, ok := conn.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
	}
	_, _ = io.CopyN(io.Discard, conn, lingerBytes)
}

// refusalLevel is the level at which a refusal is logged: a warning, but those
// that follow it within refusalLogInterval are for debugging.
func (m *Mux) refusalLevel() slog.Level {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	if now.Sub(m.warned) < refusalLogInterval {
		return slog.LevelDebug
	}
	m.warned = now
	return slog.LevelWarn
}

// refusal is the answer with the given status, and who gives it.
func (m *Mux) refusal(status Status) []byte {
	return appendIdentity([]byte{byte(status)}, m.cfg.Cluster(), m.cfg.ID)
}

func (m *Mux) isClosed() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.closed
}

// queue is the listener of one protocol: connections whose hello is done, and
// which wait to be accepted.
type queue struct {
	address net.Addr
	conns   chan net.Conn
	done    chan struct{}
	lazy    bool        // refuses until the first Accept
	served  atomic.Bool // there was an Accept

	mu     sync.Mutex // held while closing and while adding, so that nothing is added after the end
	closed bool
}

func newQueue(address net.Addr, backlog int) *queue {
	return &queue{address: address, conns: make(chan net.Conn, backlog), done: make(chan struct{})}
}

// Accept waits for the next connection, and fails with net.ErrClosed after
// Close.
func (q *queue) Accept() (net.Conn, error) {
	q.served.Store(true)
	select {
	case <-q.done:
		return nil, net.ErrClosed
	default:
	}
	select {
	case conn := <-q.conns:
		return conn, nil
	case <-q.done:
		return nil, net.ErrClosed
	}
}

// Addr returns the address of the server port.
func (q *queue) Addr() net.Addr { return q.address }

// Close ends all accepts and closes the connections that waited for one. It
// may be called more than once.
func (q *queue) Close() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return nil
	}
	q.closed = true
	close(q.done)
	for {
		select {
		case conn := <-q.conns:
			_ = conn.Close()
		default:
			return nil
		}
	}
}

// status answers a hello by what put would do.
func (q *queue) status() Status {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.closed || (q.lazy && !q.served.Load()):
		return StatusNotServed
	case len(q.conns) == cap(q.conns):
		return StatusBusy
	}
	return StatusAccepted
}

// put adds a connection without waiting.
func (q *queue) put(conn net.Conn) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return net.ErrClosed
	}
	select {
	case q.conns <- conn:
		return nil
	default:
		return errors.New("the accept queue is full")
	}
}
