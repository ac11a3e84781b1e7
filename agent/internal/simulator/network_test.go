package simulator

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
)

const (
	// latency is the usual one-way delay.
	latency = 200 * time.Microsecond
	// retransmission bounds how long a connection stays silent after its link has recovered.
	retransmission = 400 * time.Millisecond
)

// network carries streams and datagrams in memory. Every fault ends by itself.
type network struct {
	mu        sync.Mutex
	random    *rand.Rand
	listeners map[netip.AddrPort]*listener
	sockets   map[netip.AddrPort]*packetConn
	conns     []*conn                     // the open ends, oldest first
	down      map[[2]netip.Addr]time.Time // when each direction of a link recovers
	delay     time.Duration
	lastPort  uint16
}

func newNetwork(random *rand.Rand) *network {
	return &network{
		random: random, delay: latency, lastPort: 32768,
		listeners: map[netip.AddrPort]*listener{}, sockets: map[netip.AddrPort]*packetConn{}, down: map[[2]netip.Addr]time.Time{},
	}
}

// cut loses the packets from one address to another for a time.
func (n *network) cut(from, to netip.Addr, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	link, until := [2]netip.Addr{from, to}, time.Now().Add(d)
	n.down[link] = later(n.down[link], until)
	for _, c := range n.conns {
		if c.remote.Addr() == from && c.local.Addr() == to {
			c.stalled = later(c.stalled, until.Add(time.Duration(n.random.Int64N(int64(retransmission)))))
		}
	}
}

// disturb calls change for a share of the connection ends that match.
func (n *network) disturb(share float64, match func(*conn) bool, change func(*conn)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range slices.Clone(n.conns) {
		if match(c) && n.random.Float64() < share {
			change(c)
		}
	}
}

func (n *network) setDelay(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.delay = d
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// host is the network of one process.
type host struct {
	*network
	addr netip.Addr
	dead bool // guarded by the network's lock
}

var (
	_ gossip.Filter  = (*host)(nil)
	_ gossip.Sockets = (*host)(nil)
)

// kill disconnects the process for good. After a power cut, its peers notice only later.
func (h *host) kill(silence time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dead = true
	for _, c := range slices.Clone(h.conns) {
		if c.host == h {
			c.peer.stalled = later(c.peer.stalled, time.Now().Add(silence))
			c.close()
		}
	}
}

func (h *host) Packet(_, _ netip.AddrPort) []time.Duration { return []time.Duration{0} }
func (h *host) Stream(_, _ netip.AddrPort) error           { return nil }

func (h *host) Bind(at netip.AddrPort) (net.Listener, gossip.PacketConn, error) {
	l := h.listen(at.Port())
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sockets[at] = &packetConn{listener: l, packets: make(chan packet, 256)}
	return l, h.sockets[at], nil
}

func (h *host) listen(port uint16) *listener {
	h.mu.Lock()
	defer h.mu.Unlock()
	l := &listener{host: h, at: netip.AddrPortFrom(h.addr, port), conns: make(chan net.Conn, 256), closed: make(chan struct{})}
	h.listeners[l.at] = l
	return l
}

func (h *host) dial(ctx context.Context, address string) (net.Conn, error) {
	return h.Dial(ctx, "tcp", address)
}

func (h *host) Dial(ctx context.Context, _, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	for {
		c, retry, err := h.connect(to)
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", err)}
		}
		if c != nil {
			return c, nil
		}
		if !sleep(ctx, retry) {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: os.ErrDeadlineExceeded}
		}
	}
}

// connect returns a connection, an error, or how long the link is still down.
func (h *host) connect(to netip.AddrPort) (*conn, time.Duration, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.dead {
		return nil, 0, syscall.ENETDOWN
	}
	if wait := time.Until(later(h.down[[2]netip.Addr{h.addr, to.Addr()}], h.down[[2]netip.Addr{to.Addr(), h.addr}])); wait > 0 {
		return nil, wait, nil
	}
	l := h.listeners[to]
	if l == nil || l.host.dead || len(l.conns) == cap(l.conns) {
		return nil, 0, syscall.ECONNREFUSED
	}
	h.lastPort++
	from := netip.AddrPortFrom(h.addr, h.lastPort)
	near := &conn{host: h, local: from, remote: to, wake: make(chan struct{}, 1)}
	far := &conn{host: l.host, local: to, remote: from, wake: make(chan struct{}, 1), peer: near}
	near.peer = far
	h.conns = append(h.conns, near, far)
	l.conns <- far
	return near, 0, nil
}

type listener struct {
	host   *host
	at     netip.AddrPort
	conns  chan net.Conn
	closed chan struct{}
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.at) }

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.host.mu.Lock()
	defer l.host.mu.Unlock()
	if l.host.listeners[l.at] != l {
		return nil
	}
	delete(l.host.listeners, l.at)
	close(l.closed)
	for {
		select {
		case c := <-l.conns:
			c.(*conn).close()
		default:
			return nil
		}
	}
}

// packetConn is a datagram socket, which shares the life of the listener on its port.
type packetConn struct {
	*listener
	packets chan packet
}

type packet struct {
	from netip.AddrPort
	data []byte
}

func (p *packetConn) LocalAddr() net.Addr { return net.UDPAddrFromAddrPort(p.at) }

func (p *packetConn) ReadFromUDPAddrPort(b []byte) (int, netip.AddrPort, error) {
	select {
	case got := <-p.packets:
		return copy(b, got.data), got.from, nil
	case <-p.closed:
		return 0, netip.AddrPort{}, net.ErrClosed
	}
}

func (p *packetConn) WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error) {
	h := p.host
	h.mu.Lock()
	defer h.mu.Unlock()
	if target := h.sockets[to]; target != nil && !h.dead && !target.host.dead && !time.Now().Before(h.down[[2]netip.Addr{h.addr, to.Addr()}]) {
		select {
		case target.packets <- packet{p.at, bytes.Clone(b)}:
		default:
		}
	}
	return len(b), nil
}

// conn is one end of a stream. Writes never block. The network's lock guards its fields.
type conn struct {
	host          *host
	local, remote netip.AddrPort
	peer          *conn
	wake          chan struct{}

	inbox    []segment
	stalled  time.Time // nothing arrives before it
	deadline time.Time
	err      error // of all further calls
}

// segment is the data of one write, or the end of the stream if it has none.
type segment struct {
	data []byte
	due  time.Time
}

func (c *conn) signal() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

func (c *conn) Read(b []byte) (int, error) {
	for {
		n, next, err := c.receive(b)
		if n > 0 || err != nil || len(b) == 0 {
			return n, err
		}
		if next.IsZero() {
			<-c.wake
			continue
		}
		timer := time.NewTimer(time.Until(next))
		select {
		case <-c.wake:
			timer.Stop()
		case <-timer.C:
		}
	}
}

// receive returns data, an error, or the time of the next attempt, which may be zero.
func (c *conn) receive(b []byte) (n int, next time.Time, err error) {
	c.host.mu.Lock()
	defer c.host.mu.Unlock()
	now := time.Now()
	switch {
	case c.err != nil:
		return 0, next, c.err
	case !c.deadline.IsZero() && !now.Before(c.deadline):
		return 0, next, os.ErrDeadlineExceeded
	case len(c.inbox) == 0:
		return 0, c.deadline, nil
	}
	first := &c.inbox[0]
	if next = later(first.due, c.stalled); now.Before(next) {
		if !c.deadline.IsZero() && c.deadline.Before(next) {
			next = c.deadline
		}
		return 0, next, nil
	}
	if first.data == nil {
		return 0, next, io.EOF
	}
	n = copy(b, first.data)
	if first.data = first.data[n:]; len(first.data) == 0 {
		c.inbox = c.inbox[1:]
	}
	return n, next, nil
}

func (c *conn) Write(b []byte) (int, error) {
	c.host.mu.Lock()
	defer c.host.mu.Unlock()
	if c.err != nil {
		return 0, c.err
	}
	if len(b) > 0 {
		c.send(bytes.Clone(b))
	}
	return len(b), nil
}

func (c *conn) send(data []byte) {
	if c.peer.err == nil {
		c.peer.inbox = append(c.peer.inbox, segment{data, time.Now().Add(c.host.delay)})
		c.peer.signal()
	}
}

func (c *conn) Close() error {
	c.host.mu.Lock()
	defer c.host.mu.Unlock()
	c.close()
	return nil
}

func (c *conn) close() {
	if c.err == nil {
		c.send(nil)
		c.fail(net.ErrClosed)
	}
}

// reset breaks both ends and loses the data in flight.
func (c *conn) reset() {
	for _, end := range []*conn{c, c.peer} {
		end.fail(&net.OpError{Op: "read", Net: "tcp", Err: syscall.ECONNRESET})
	}
}

func (c *conn) fail(err error) {
	c.err, c.inbox = err, nil
	c.host.conns = slices.DeleteFunc(c.host.conns, func(other *conn) bool { return other == c })
	c.signal()
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.host.mu.Lock()
	defer c.host.mu.Unlock()
	c.deadline = t
	c.signal()
	return nil
}

func (c *conn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
func (c *conn) SetWriteDeadline(time.Time) error { return nil }
func (c *conn) LocalAddr() net.Addr              { return net.TCPAddrFromAddrPort(c.local) }
func (c *conn) RemoteAddr() net.Addr             { return net.TCPAddrFromAddrPort(c.remote) }

// sleep reports whether d passed before ctx was done.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}
