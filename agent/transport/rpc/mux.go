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

	"github.com/muster-sd/muster/agent/transport/listen"
	"github.com/muster-sd/muster/internal/backoff"
)

// State is this server's replicated state.
type State interface {
	// HasPredecessor reports whether the cluster was created by a recovery. All servers of such a
	// cluster know its ID before they use Raft. A Raft connection without a cluster ID must then
	// come from a server of another cluster, and is refused. A server of the replaced cluster has no
	// ID if it stopped after the bootstrap, before the first leader had sent it that ID.
	HasPredecessor() bool
}

// Members describes the agents of the cluster.
type Members interface {
	// Size returns the number of agents. [MuxConfig.Conns], [MaxHandshakes] and [MaxCalls] are
	// raised with that number.
	Size() int
	// HasServerAt reports whether an address belongs to another server. Such addresses are exempt
	// from the total handshake limit, the connection rate limit and the pacer, so that reconnecting
	// client agents cannot block an election.
	HasServerAt(netip.Addr) bool
}

// Settings decides how the server port authenticates its callers.
type Settings interface {
	// Security returns the current settings. Open connections that they reject are closed.
	Security() Security
}

// MuxConfig configures a [Mux].
type MuxConfig struct {
	// Listener is the server port. The Mux owns it and closes it.
	Listener net.Listener
	// ID is the node ID of this agent, of 1 to [MaxIDBytes] bytes. Connections that request another
	// node ID are refused.
	ID       string
	Cluster  Cluster
	State    State
	Members  Members
	Settings Settings
	// ConnsPerClient limits the open connections of one protocol from one IP address, and Conns
	// limits those from all addresses together. Zero means [DefaultConnsPerClient] and
	// [DefaultConns], respectively.
	ConnsPerClient, Conns int
	// HandshakeTimeout is the time limit for a connection's handshake. Zero means
	// [HandshakeTimeout].
	HandshakeTimeout time.Duration
	Logger           *slog.Logger
}

// Mux shares the server port between protocols. It performs the handshake of each connection, and
// then passes the connection to the listener for the requested protocol.
type Mux struct {
	cfg             MuxConfig
	raft            *queue
	calls           *queue
	signing         *queue
	etcd, zooKeeper *queue
	pacer           *pacer
	claim           claim

	mu          sync.Mutex
	handshaking map[net.Conn]netip.Addr // the connections in their handshake, with their source IPs
	closed      bool
	warned      time.Time // when a refusal was last logged as a warning

	open      listen.Counter[source]      // counts open connections, including those in their handshake
	tracker   listen.TLSTracker[Security] // rechecks accepted connections when the TLS settings change
	renewable sync.Map                    // maps a sessionID to the connection's *atomic.Pointer[caller]
	connects  *rate.Limiter               // limits the rate of completed handshakes of client agents
	perClient atomic.Int64                // the connection limit for each protocol and IP address
}

// source is the key by which connections are counted. protocol is zero for connections that are
// still in their handshake. from is the zero Addr for the total over all addresses.
type source struct {
	protocol byte
	from     netip.Addr
}

// NewMux returns a Mux for cfg.Listener. It accepts no connections until Run is called.
func NewMux(cfg MuxConfig) *Mux {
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
		etcd:        newQueue(cfg.Listener.Addr(), callsBacklog),
		zooKeeper:   newQueue(cfg.Listener.Addr(), callsBacklog),
		pacer:       newPacer(),
		connects:    newConnectLimiter(),
		handshaking: make(map[net.Conn]netip.Addr),
	}
	m.calls.lazy, m.signing.lazy, m.etcd.lazy, m.zooKeeper.lazy = true, true, true, true
	m.SetConnsPerClient(cfg.ConnsPerClient)
	return m
}

// Raft returns the listener for [ProtocolRaft] connections. After that listener is closed, new Raft
// connections are refused. The caller must close the connections that it has accepted.
func (m *Mux) Raft() net.Listener { return m.raft }

// Calls returns the listener for [ProtocolCalls] connections, which behaves like that of
// [Mux.Raft]. Such connections are refused until the listener's first Accept.
func (m *Mux) Calls() net.Listener { return m.calls }

// Relayed returns the listener for [ProtocolEtcd] or [ProtocolZooKeeper], which behaves like that of
// [Mux.Calls]. The caller must limit the number of these connections, because the Mux does not. If
// needsCredential is set, a dialer must prove the gossip key or present a verified certificate.
func (m *Mux) Relayed(protocol byte, needsCredential bool) net.Listener {
	q := m.queueOf(protocol)
	q.needsCredential.Store(needsCredential)
	return q
}

func isRelayed(protocol byte) bool { return protocol == ProtocolEtcd || protocol == ProtocolZooKeeper }

// SetConnsPerClient changes the limit on the connections of one protocol from one IP address. It
// does not close existing connections. Zero means [DefaultConnsPerClient].
func (m *Mux) SetConnsPerClient(n int) {
	if n <= 0 {
		n = DefaultConnsPerClient
	}
	m.perClient.Store(int64(n))
}

// Run serves the port until ctx is done, Close is called or the listener fails. Only the last case
// is an error. Run then closes the connections that no protocol's listener has returned yet, and
// waits for its goroutines.
func (m *Mux) Run(ctx context.Context) error {
	if len(m.cfg.ID) == 0 || len(m.cfg.ID) > MaxIDBytes {
		return errors.Join(fmt.Errorf("the node ID %q has %d bytes; it must have 1 to %d", m.cfg.ID, len(m.cfg.ID), MaxIDBytes), m.Close())
	}
	release := context.AfterFunc(ctx, func() { _ = m.Close() })
	defer release()
	var tasks sync.WaitGroup
	tracking, stopTracking := context.WithCancel(ctx)
	tasks.Go(func() { m.tracker.Run(tracking, m.cfg.Settings.Security, m.cfg.Logger) })
	err := m.accept(ctx, &tasks)
	stopTracking()
	err = errors.Join(err, m.Close())
	tasks.Wait()
	return err
}

// Close closes the port, the protocols' listeners, and the connections that are in their handshake
// or waiting to be accepted. Connections that Accept has already returned stay open. Close may be
// called more than once.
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
	for _, q := range []*queue{m.raft, m.calls, m.signing, m.etcd, m.zooKeeper} {
		_ = q.Close()
	}
	if err := m.cfg.Listener.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
		return fmt.Errorf("cannot close the server port: %w", err)
	}
	return nil
}

// accept accepts connections and starts their handshakes, until the listener is closed.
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
			if !backoff.Sleep(ctx, pause) {
				return nil
			}
			pause = backoff.Next(pause, acceptRetryMax)
		}
	}
}

// startHandshake starts the handshake of a connection in a new goroutine, or refuses the connection
// if a limit is reached.
func (m *Mux) startHandshake(conn net.Conn, handshakes *sync.WaitGroup) {
	from := listen.ClientAddr(conn)
	limit, server := m.clusterSize().maxHandshakes(), m.cfg.Members.HasServerAt(from)
	tooFast := m.paced(from) && (m.connects.Tokens() < 1 || m.pacer.backlogged()) // checked here, before the expensive TLS handshake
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
		// The refusal fits into any send buffer, so this write does not block. Do not wait for the
		// dialer to read it, because refusing a connection must be cheaper than serving it.
		_ = conn.SetDeadline(time.Now().Add(lingerTimeout))
		_, _ = conn.Write(m.refusal(StatusBusy))
		_ = conn.Close()
		m.cfg.Logger.Log(context.Background(), m.refusalLevel(), "refused a connection: too many handshakes", "from", conn.RemoteAddr(),
			"limit", limit, "limit_per_client", MaxHandshakesPerClient, "rate_limited", tooFast)
	default:
		handshakes.Go(func() { m.handshake(conn, from) })
	}
}

// count counts one more connection from an IP address, and returns false if that would exceed
// limit. Connections without an IP address are not limited.
func (m *Mux) count(protocol byte, from netip.Addr, limit int) bool {
	return !from.IsValid() || m.open.Add(source{protocol, from}, limit)
}

// uncount undoes a successful call of [Mux.count].
func (m *Mux) uncount(protocol byte, from netip.Addr) {
	if from.IsValid() {
		m.open.Remove(source{protocol, from})
	}
}

// admit counts a connection whose hello is valid. It returns false if that would exceed the total
// limit or the limit for its address.
func (m *Mux) admit(protocol byte, from netip.Addr) bool {
	if isRelayed(protocol) {
		return true
	}
	if !m.open.Add(source{protocol: protocol}, m.cfg.Conns+m.cfg.Members.Size()) {
		return false
	}
	if !m.count(protocol, from, int(m.perClient.Load())) {
		m.open.Remove(source{protocol: protocol})
		return false
	}
	return true
}

// release undoes a successful call of [Mux.admit].
func (m *Mux) release(protocol byte, from netip.Addr) {
	if isRelayed(protocol) {
		return
	}
	m.open.Remove(source{protocol: protocol})
	m.uncount(protocol, from)
}

// handshake performs the TLS handshake if there is one, reads the hello, and responds. It then
// queues an accepted connection for the listener of its protocol.
func (m *Mux) handshake(raw net.Conn, from netip.Addr) {
	defer m.endHandshake(raw)
	yield := m.yieldFor(from)
	yield()
	_ = raw.SetDeadline(time.Now().Add(m.cfg.HandshakeTimeout))
	security := m.cfg.Settings.Security()
	conn, status := m.negotiateTLS(raw, security)
	if conn == nil {
		return
	}
	if status == StatusNoTLS {
		m.refuse(conn, hello{}, status, nil)
		return
	}
	h, err := readHello(conn)
	undecided := h.protocol != protocolRemote && h.cluster != [16]byte{} && m.cfg.Cluster.ID() == [16]byte{}
	if judged := m.checkHello(h, err); status == StatusAccepted || err != nil {
		status = judged
	}
	if status == StatusAccepted {
		status = checkProtocol(conn, h.protocol)
	}
	var peer caller
	var acceptance []byte
	if status == StatusAccepted {
		peer, acceptance, status = security.authenticate(conn, h)
	}
	if status == StatusAccepted && h.protocol == protocolRenew {
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(m.cfg.HandshakeTimeout))
		if _, err := conn.Write(acceptance); err == nil {
			m.serveRenewal(conn, peer, security)
		}
		return
	}
	if status == StatusAccepted && m.queueOf(h.protocol).needsCredential.Load() && peer.key == nil && !security.Only {
		status = StatusNoKey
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
	taken := &acceptedConn{client: !peer.isServer, remote: h.protocol == protocolRemote, outsider: peer.admission == notAdmitted, yield: yield}
	var credentials atomic.Pointer[caller]
	credentials.Store(&peer)
	session, isTLS := sessionOf(conn)
	if isTLS && (h.protocol == ProtocolRaft || isRelayed(h.protocol)) {
		m.renewable.Store(session, &credentials)
	}
	taken.Conn = listen.AfterClose(conn, func() {
		m.tracker.Remove(raw)
		m.renewable.Delete(session)
		m.release(h.protocol, from)
		if claims {
			m.claim.release()
		}
	})
	if undecided {
		taken.foreign = func() bool { return !sameCluster(h.cluster, m.cfg.Cluster.ID()) }
	}
	if taken.outsider {
		time.AfterFunc(outsiderTime, func() { _ = raw.Close() })
	}
	m.tracker.Add(raw, security, func(next Security) error {
		err := next.recheck(*credentials.Load())
		taken.draining.Store(err != nil)
		return err
	})
	if _, err := conn.Write(acceptance); err != nil {
		_ = taken.Close()
		return
	}
	_ = conn.SetDeadline(time.Time{})
	m.endHandshake(raw) // from here on, Mux.Close must not close the connection
	if err := m.queueOf(h.protocol).put(taken); err != nil {
		_ = taken.Close()
	}
}

// endHandshake stops counting a connection as being in its handshake. It may be called more than
// once.
func (m *Mux) endHandshake(conn net.Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if from, ok := m.handshaking[conn]; ok {
		delete(m.handshaking, conn)
		m.uncount(0, from)
	}
}

// queueOf returns the queue for a protocol, or nil if the protocol is not served.
func (m *Mux) queueOf(protocol byte) *queue {
	switch protocol {
	case ProtocolRaft:
		return m.raft
	case ProtocolCalls, protocolRemote:
		return m.calls
	case protocolSign:
		return m.signing
	case ProtocolEtcd:
		return m.etcd
	case ProtocolZooKeeper:
		return m.zooKeeper
	}
	return nil
}

// checkHello returns the status with which to respond to h. err is the error from reading the
// hello, or nil.
func (m *Mux) checkHello(h hello, err error) Status {
	switch {
	case errors.Is(err, errUnknownForm):
		return StatusUnknownFormat
	case err != nil:
		return StatusMalformed
	case m.queueOf(h.protocol) == nil && h.protocol != protocolRenew:
		return StatusUnknownProtocol
	case h.protocol != protocolRemote && !sameCluster(h.cluster, m.cfg.Cluster.ID()):
		return StatusWrongCluster
	case h.protocol == ProtocolRaft && h.cluster == [16]byte{} && m.cfg.State.HasPredecessor():
		return StatusWrongCluster
	case h.target != m.cfg.ID:
		return StatusWrongTarget
	case h.protocol == protocolRenew:
		return StatusAccepted
	}
	return m.queueOf(h.protocol).status()
}

// refuse logs a rejected hello, sends the status to the dialer, and closes the connection.
func (m *Mux) refuse(conn net.Conn, h hello, status Status, cause error) {
	defer conn.Close()
	if m.isClosed() || (errors.Is(cause, io.EOF) && h == (hello{})) {
		return // the peer sent nothing, as in a port check
	}
	level := slog.LevelDebug // a dialer that comes before this server is ready will retry
	if status != StatusNotServed {
		level = m.refusalLevel()
	}
	args := []any{"reason", status.String(), "from", conn.RemoteAddr(), "protocol", h.protocol, "form", h.form,
		"wanted_node", h.target, "wanted_cluster", clusterText(h.cluster), "cluster", clusterText(m.cfg.Cluster.ID())}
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

// refusalLevel returns the log level for a refusal. It is Warn at most once per refusalLogInterval,
// and Debug otherwise.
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

// refusal encodes a refusal: the status, followed by this server's cluster ID and node ID.
func (m *Mux) refusal(status Status) []byte {
	return appendIdentity([]byte{byte(status)}, m.cfg.Cluster.ID(), m.cfg.ID)
}

func (m *Mux) isClosed() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.closed
}

// queue is the listener for one protocol. It holds the connections that have completed their
// handshake and are waiting to be accepted.
type queue struct {
	address net.Addr
	conns   chan net.Conn
	done    chan struct{}
	lazy    bool        // whether to refuse connections until the first Accept
	served  atomic.Bool // whether Accept has been called
	// needsCredential is explained at [Mux.Relayed].
	needsCredential atomic.Bool

	mu     sync.Mutex // keeps put from adding a connection after Close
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

// Close makes all calls of Accept fail, and closes the queued connections. It may be called more
// than once.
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

// status returns StatusAccepted if the queue can take another connection, and otherwise the status
// with which to refuse it.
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

// put adds a connection to the queue. It fails instead of blocking if the queue is full.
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
