package memnet

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/internal/sys/errno"
)

// Host is the network interface of one process.
type Host struct {
	network  *Network
	name     string
	addr     netip.Addr
	observer bool
	dead     bool
	paused   time.Time // when the current [Host.Pause] ends
}

// Host adds a process with the given IP address to the network. Faults such as [Network.Cut] refer
// to the process by name. Processes on one machine, such as successive runs of a server, use the
// same name.
func (n *Network) Host(name string, addr netip.Addr) *Host {
	return &Host{network: n, name: name, addr: addr}
}

// Observer adds an unnamed process that is exempt from the faults in [Conditions]. Tests use it to
// send their own requests.
func (n *Network) Observer(addr netip.Addr) *Host {
	return &Host{network: n, addr: addr, observer: true}
}

func (h *Host) lock() (unlock func()) {
	h.network.mu.Lock()
	return h.network.mu.Unlock
}

// Kill disconnects the process permanently. As after a power cut, its peers first receive nothing
// for the duration silence, and then see their streams end.
func (h *Host) Kill(silence time.Duration) {
	defer h.lock()()
	h.dead = true
	for _, c := range slices.Clone(h.network.conns) {
		if c.host == h {
			c.peer.stalled = later(c.peer.stalled, time.Now().Add(silence))
			c.close()
		}
	}
}

// Freeze stops all delivery on the process's open streams. The process does not even see a peer
// close a stream.
func (h *Host) Freeze() {
	defer h.lock()()
	for _, c := range h.network.conns {
		if c.host == h {
			c.stalled = forever
		}
	}
}

// Pause keeps the process from reading datagrams and accepting streams for the duration d.
// Datagrams and connections that arrive meanwhile are queued.
func (h *Host) Pause(d time.Duration) {
	defer h.lock()()
	h.paused = time.Now().Add(d)
}

// Claim associates the address of a real socket with the host. [Network.Delays],
// [Network.Connected] and [Host.Pipe] then apply the host's faults to that address.
func (h *Host) Claim(at netip.AddrPort) {
	defer h.lock()()
	h.network.owners[at] = h
}

// address returns the host's address with a port. Port 0 selects an unused one.
func (h *Host) address(port uint16) netip.AddrPort {
	n, at := h.network, netip.AddrPortFrom(h.addr, port)
	for port == 0 && (at.Port() == 0 || n.listeners[at] != nil || n.sockets[at] != nil) {
		at = netip.AddrPortFrom(h.addr, uint16(firstEphemeral+n.ports%(1<<16-firstEphemeral)))
		n.ports++
	}
	return at
}

// Dial connects to an IP address and port, like [net.Dialer.DialContext]. The network is "tcp" or "udp".
func (h *Host) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	if strings.HasPrefix(network, "udp") {
		p, err := h.ListenPacket(0)
		if err != nil {
			return nil, err
		}
		return &connectedPacketConn{p, to}, nil
	}
	defer h.lock()()
	if err := h.handshake(ctx, to); err != nil {
		return nil, err
	}
	l := h.network.listeners[to]
	if l == nil || l.host.dead {
		// Wait for one round trip before refusing. Otherwise a caller that retries at once would
		// keep virtual time from advancing.
		h.network.wait(ctx, new(signal), time.Now().Add(2*h.network.latency))
		return nil, dialError(to, os.NewSyscallError("connect", errno.Refused))
	}
	near := h.connect(l.host, to)
	l.backlog = append(l.backlog, near.peer)
	l.changed.broadcast()
	return near, nil
}

// DialTCP is [Host.Dial] for a stream.
func (h *Host) DialTCP(ctx context.Context, address string) (net.Conn, error) {
	return h.Dial(ctx, "tcp", address)
}

// Pipe is like [Host.DialTCP], but needs no listener and returns both ends of the stream. The
// caller can relay the far end to a real socket.
func (h *Host) Pipe(ctx context.Context, to netip.AddrPort) (near, far *Conn, err error) {
	defer h.lock()()
	if err := h.handshake(ctx, to); err != nil {
		return nil, nil, err
	}
	near = h.connect(h.network.owner(to), to)
	return near, near.peer, nil
}

// handshake waits until a connection to an address can be opened. On a healthy link it takes no time.
func (h *Host) handshake(ctx context.Context, to netip.AddrPort) error {
	n := h.network
	peer := n.owner(to)
	n.traffic.Dials++
	done := time.Now().Add(n.segmentDelay(h, peer, resendHandshake) + n.segmentDelay(peer, h, resendHandshake))
	for {
		until := later(later(done, n.firewalls[link{h.name, peer.name}]), n.downUntil(h, peer))
		switch err := ctx.Err(); {
		case h.dead:
			return dialError(to, os.NewSyscallError("connect", errno.NetworkDown))
		case errors.Is(err, context.DeadlineExceeded):
			return dialError(to, os.ErrDeadlineExceeded)
		case err != nil:
			return dialError(to, err)
		case !time.Now().Before(until):
			return nil
		}
		n.wait(ctx, &n.mended, until)
	}
}

// connect creates a stream and returns this host's end.
func (h *Host) connect(peer *Host, to netip.AddrPort) *Conn {
	from := h.address(0)
	near := &Conn{host: h, local: from, remote: to, dialed: true}
	near.peer = &Conn{host: peer, local: to, remote: from, peer: near}
	h.network.conns = append(h.network.conns, near, near.peer)
	return near
}

func dialError(to netip.AddrPort, err error) error {
	return &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: err}
}

func inUseError(network string, at net.Addr) error {
	return &net.OpError{Op: "listen", Net: network, Addr: at, Err: os.NewSyscallError("bind", errno.AddressInUse)}
}
