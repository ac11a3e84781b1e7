package memnet

import (
	"bytes"
	"net"
	"net/netip"
	"slices"
	"time"
)

// PacketConn is a datagram socket. It implements [net.PacketConn] and part of [net.UDPConn].
type PacketConn struct {
	inbox
	at netip.AddrPort
}

// ListenPacket opens a datagram socket on a port. Port 0 selects an unused one.
func (h *Host) ListenPacket(port uint16) (*PacketConn, error) {
	defer h.lock()()
	n, p := h.network, &PacketConn{inbox{host: h}, h.address(port)}
	if old := n.sockets[p.at]; old != nil && !old.host.dead {
		return nil, inUseError("udp", p.LocalAddr())
	}
	n.sockets[p.at] = p
	return p, nil
}

// ListenBoth listens for streams and datagrams on one port. Port 0 selects an unused one.
func (h *Host) ListenBoth(port uint16) (net.Listener, *PacketConn, error) {
	l, err := h.Listen(port)
	if err != nil {
		return nil, nil, err
	}
	p, err := h.ListenPacket(l.(*listener).at.Port())
	if err != nil {
		_ = l.Close()
		return nil, nil, err
	}
	return l, p, nil
}

// ReadFromUDPAddrPort waits for a datagram.
func (p *PacketConn) ReadFromUDPAddrPort(b []byte) (int, netip.AddrPort, error) {
	defer p.host.lock()()
	if err := p.await(func() time.Time { return p.host.paused }); err != nil {
		return 0, netip.AddrPort{}, err
	}
	m := p.queue[0]
	p.pop()
	return copy(b, m.data), m.from, nil
}

// WriteToUDPAddrPort sends a datagram.
func (p *PacketConn) WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error) {
	defer p.host.lock()()
	n, now := p.host.network, time.Now()
	if err := p.check(now, p.writeDeadline); err != nil {
		return 0, err
	}
	n.traffic.Bytes += len(b)
	target := n.sockets[netip.AddrPortFrom(to.Addr().Unmap(), to.Port())]
	if target == nil || target.host.dead || p.host.dead {
		return len(b), nil
	}
	if limit := n.datagramLimits[link{p.host.name, target.host.name}]; limit > 0 && len(b) > limit {
		n.traffic.Oversized++
		return len(b), nil
	}
	for _, delay := range n.datagramDelays(p.host, target.host) {
		target.deliver(message{bytes.Clone(b), now.Add(delay), p.at})
	}
	return len(b), nil
}

// deliver inserts a datagram into the queue, ordered by arrival time. It drops the datagram if the
// queue is full.
func (p *PacketConn) deliver(m message) {
	i := len(p.queue)
	if i == maxDatagrams {
		return
	}
	for i > 0 && p.queue[i-1].due.After(m.due) {
		i--
	}
	p.queue = slices.Insert(p.queue, i, m)
	if i == 0 {
		p.changed.broadcast()
	}
}

// ReadFrom implements [net.PacketConn].
func (p *PacketConn) ReadFrom(b []byte) (int, net.Addr, error) {
	n, from, err := p.ReadFromUDPAddrPort(b)
	if err != nil {
		return 0, nil, err
	}
	return n, net.UDPAddrFromAddrPort(from), nil
}

// WriteTo implements [net.PacketConn].
func (p *PacketConn) WriteTo(b []byte, to net.Addr) (int, error) {
	at, err := netip.ParseAddrPort(to.String())
	if err != nil {
		return 0, err
	}
	return p.WriteToUDPAddrPort(b, at)
}

// LocalAddr implements [net.PacketConn].
func (p *PacketConn) LocalAddr() net.Addr { return net.UDPAddrFromAddrPort(p.at) }

// Close implements [net.PacketConn].
func (p *PacketConn) Close() error {
	defer p.host.lock()()
	if n := p.host.network; n.sockets[p.at] == p {
		delete(n.sockets, p.at)
	}
	p.fail(net.ErrClosed)
	return nil
}

// connectedPacketConn is a datagram socket that writes to one address.
type connectedPacketConn struct {
	*PacketConn
	remote netip.AddrPort
}

func (c *connectedPacketConn) Read(b []byte) (int, error) {
	n, _, err := c.ReadFromUDPAddrPort(b)
	return n, err
}

func (c *connectedPacketConn) Write(b []byte) (int, error) { return c.WriteToUDPAddrPort(b, c.remote) }
func (c *connectedPacketConn) RemoteAddr() net.Addr        { return net.UDPAddrFromAddrPort(c.remote) }
