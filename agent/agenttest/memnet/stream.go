package memnet

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/local/portwatch"
	"github.com/muster-sd/muster/internal/sys/errno"
)

// Listen accepts streams on a port. Port 0 selects an unused one.
func (h *Host) Listen(port uint16) (net.Listener, error) {
	defer h.lock()()
	n, l := h.network, &listener{host: h, at: h.address(port)}
	if old := n.listeners[l.at]; old != nil && !old.host.dead {
		return nil, inUseError("tcp", l.Addr())
	}
	n.listeners[l.at], n.owners[l.at] = l, h
	n.inodes++
	l.inode = n.inodes
	return l, nil
}

// AppendListeners implements [portwatch.Host]. It also lists the listeners of other processes that
// share the host's IP address.
func (h *Host) AppendListeners(list []portwatch.Socket) ([]portwatch.Socket, error) {
	defer h.lock()()
	first := len(list)
	for at, l := range h.network.listeners {
		if at.Addr() == h.addr && !l.host.dead {
			list = append(list, portwatch.Socket{Addr: at, Inode: l.inode})
		}
	}
	slices.SortFunc(list[first:], func(a, b portwatch.Socket) int { return a.Addr.Compare(b.Addr) })
	return list, nil
}

// Addrs implements [portwatch.Host].
func (h *Host) Addrs() ([]netip.Addr, error) { return []netip.Addr{h.addr}, nil }

type listener struct {
	host    *Host
	at      netip.AddrPort
	inode   uint32
	backlog []*Conn
	changed signal
	closed  bool
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.at) }

func (l *listener) Accept() (net.Conn, error) {
	defer l.host.lock()()
	for len(l.backlog) == 0 || time.Now().Before(l.host.paused) {
		if l.closed {
			return nil, net.ErrClosed
		}
		var resume time.Time
		if len(l.backlog) > 0 {
			resume = l.host.paused
		}
		l.host.network.wait(context.Background(), &l.changed, resume)
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

func (l *listener) Close() error {
	defer l.host.lock()()
	if n := l.host.network; n.listeners[l.at] == l {
		delete(n.listeners, l.at)
	}
	for _, c := range l.backlog {
		c.close()
	}
	l.backlog, l.closed = nil, true
	l.changed.broadcast()
	return nil
}

// Conn is one end of a stream. Writes never block. Some libraries hold a mutex while they write,
// and virtual time stands still while a goroutine waits for a mutex, so a blocking write could hang
// a test.
type Conn struct {
	inbox
	local, remote netip.AddrPort
	peer          *Conn
	dialed        bool // whether this end has opened the stream

	stalled time.Time // no data arrives before this time
	busy    time.Time // when the last throttled data arrives
	first   []byte    // the first byte written
	ended   bool      // whether this end has sent EOF
}

// Hosts returns the names of the hosts at this end and at the other.
func (c *Conn) Hosts() (local, remote string) { return c.host.name, c.peer.host.name }

func (c *Conn) inbound() link { return link{c.peer.host.name, c.host.name} }

// FirstByte returns the first byte that was written to this end. Tests use it to distinguish TLS
// from plaintext.
func (c *Conn) FirstByte() (b byte, ok bool) {
	defer c.host.lock()()
	if c.first == nil {
		return 0, false
	}
	return c.first[0], true
}

// Stall keeps data from arriving at this end for a time.
func (c *Conn) Stall(d time.Duration) {
	defer c.host.lock()()
	c.stalled = later(c.stalled, time.Now().Add(d))
}

// Reset breaks both ends at once and loses the data in flight.
func (c *Conn) Reset() {
	defer c.host.lock()()
	for _, end := range []*Conn{c, c.peer} {
		end.end(&net.OpError{Op: "read", Net: "tcp", Err: errno.Reset})
	}
}

// Read implements [net.Conn].
func (c *Conn) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	defer c.host.lock()()
	if err := c.await(func() time.Time { return later(c.stalled, c.host.network.cutUntil(c.inbound())) }); err != nil {
		return 0, err
	}
	first := &c.queue[0]
	if first.data == nil {
		return 0, io.EOF
	}
	n := copy(b, first.data)
	c.host.network.received[c.host.name] += n
	first.data = first.data[n:]
	if len(first.data) == 0 {
		due := first.due
		c.pop()
		if now := time.Now(); c.peer.ended && len(c.queue) > 0 && c.queue[0].due.Before(now) && c.queue[0].due.Sub(due) > lateGap {
			c.stalled = later(c.stalled, now.Add(lateGap))
		}
	}
	return n, nil
}

// lateGap is the pause between two delayed messages on a connection that the sender has already
// closed, unless the messages were sent together. The pause gives the receiver time to act on a
// request before it reads the EOF and learns that the sender has given up. A stalled proxy has the
// same effect.
const lateGap = 20 * time.Millisecond

// Write implements [net.Conn].
func (c *Conn) Write(b []byte) (int, error) {
	defer c.host.lock()()
	if err := c.check(time.Now(), c.writeDeadline); err != nil {
		return 0, err
	}
	if c.ended {
		return 0, &net.OpError{Op: "write", Net: "tcp", Err: errno.BrokenConnection}
	}
	if len(b) > 0 {
		if c.first == nil {
			c.first = []byte{b[0]}
		}
		c.host.network.traffic.Bytes += len(b)
		c.send(bytes.Clone(b))
	}
	return len(b), nil
}

func (c *Conn) send(data []byte) {
	if n, to := c.host.network, c.peer; to.err == nil && !c.ended {
		due := time.Now().Add(n.latency + n.segmentDelay(c.host, to.host, resendData))
		if limit := n.sizeLimits[to.inbound()]; len(data) > limit.bytes {
			due = later(due, limit.until)
		}
		idle := len(to.queue) == 0
		if to.enqueue(data, due); idle {
			to.changed.broadcast()
		}
	}
	c.ended = data == nil
}

// CloseWrite ends the stream in one direction, like [net.TCPConn.CloseWrite].
func (c *Conn) CloseWrite() error {
	defer c.host.lock()()
	if c.err == nil {
		c.send(nil)
	}
	return c.err
}

// Close implements [net.Conn]. The peer receives the data in flight first.
func (c *Conn) Close() error {
	defer c.host.lock()()
	c.close()
	return nil
}

func (c *Conn) close() {
	if c.err == nil {
		c.send(nil)
		c.end(net.ErrClosed)
	}
}

// end fails an open connection and removes it from the network.
func (c *Conn) end(err error) {
	n := c.host.network
	if i := slices.Index(n.conns, c); i >= 0 {
		n.conns = slices.Delete(n.conns, i, i+1)
		c.fail(err)
	}
}

// LocalAddr implements [net.Conn].
func (c *Conn) LocalAddr() net.Addr { return net.TCPAddrFromAddrPort(c.local) }

// RemoteAddr implements [net.Conn].
func (c *Conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }
