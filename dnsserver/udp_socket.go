package dnsserver

import (
	"bytes"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"runtime"
	"sync"
	"sync/atomic"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

// controlFlags4 and controlFlags6 ask the kernel to report the destination address and interface of
// each packet that a wildcard socket receives.
const (
	controlFlags4 = ipv4.FlagDst | ipv4.FlagInterface
	controlFlags6 = ipv6.FlagDst | ipv6.FlagInterface
)

// packetSocket is a UDP socket, or its substitute in a simulated network.
type packetSocket struct {
	conn net.PacketConn
	// udp is conn if that is a *net.UDPConn.
	udp *net.UDPConn
	// controlSize is the space in bytes for the control messages of one packet. It is zero unless
	// conn listens on all addresses. Replies must then leave from the address that received the
	// query, which the kernel reports in a control message.
	controlSize int
	logger      *slog.Logger
	// sendBufferFull is set while a worker waits for space in the send buffer. The goroutines that
	// read batches then pass their replies to workers too, so that all replies wait in one line.
	sendBufferFull atomic.Bool
	// sending makes workers that have to wait send in the order of their arrival. The write lock of
	// package net does not: a worker that has just sent a reply can take that lock again at once.
	sending sync.Mutex
}

func newPacketSocket(conn net.PacketConn, logger *slog.Logger) (*packetSocket, error) {
	p := &packetSocket{conn: conn, logger: logger}
	udp, ok := conn.(*net.UDPConn)
	if !ok {
		return p, nil
	}
	p.udp = udp
	local, ok := udp.LocalAddr().(*net.UDPAddr)
	// On Windows, the libraries cannot report a packet's destination, so the system chooses the reply's source.
	if !ok || !local.IP.IsUnspecified() || runtime.GOOS == "windows" {
		return p, nil
	}
	p.controlSize = len(ipv4.NewControlMessage(controlFlags4)) + len(ipv6.NewControlMessage(controlFlags6))
	// A socket supports the options of its own family, and a dual-stack socket both.
	err4 := ipv4.NewPacketConn(udp).SetControlMessage(controlFlags4, true)
	err6 := ipv6.NewPacketConn(udp).SetControlMessage(controlFlags6, true)
	if err4 != nil && err6 != nil {
		return nil, fmt.Errorf("cannot enable destination address reporting on %s: %w", local, err4)
	}
	return p, nil
}

// write sends one reply, unless the reply is empty.
func (p *packetSocket) write(reply []byte, to *sender) {
	var err error
	switch {
	case len(reply) == 0:
	case p.udp == nil:
		_, err = p.conn.WriteTo(reply, to.generic)
	case to.batched:
		err = p.writePostponed(reply, to)
	case to.source == nil:
		_, err = p.udp.WriteToUDPAddrPort(reply, to.address)
	default:
		_, _, err = p.udp.WriteMsgUDPAddrPort(reply, to.source, to.address)
	}
	if err != nil {
		p.logWriteError(err)
	}
}

func (p *packetSocket) logWriteError(err error) {
	p.logger.Debug("Cannot send a DNS reply", "error", err)
}

// sender describes where a query came from, and so where its reply goes.
type sender struct {
	address netip.AddrPort
	// scope is the index of the network interface of a client with an IPv6 link-local address. It
	// is zero for other clients, and if the address above already names the interface in its zone.
	scope uint32
	// batched is set if the query was read with recvmmsg.
	batched bool
	// generic is the client's address if the socket is not a *net.UDPConn. The fields above are
	// then unused.
	generic net.Addr
	// source is the control message that selects the source address of the reply, or nil. It is
	// shared, and must not be modified.
	source []byte
}

// host returns the IP address of the client, or an invalid address if the client has none.
func (s *sender) host() netip.Addr {
	if s.generic != nil {
		return hostOf(s.generic)
	}
	return s.address.Addr()
}

// hostOf returns the IP address in a network address, or an invalid one.
func hostOf(a net.Addr) netip.Addr {
	switch a := a.(type) {
	case *net.UDPAddr:
		return a.AddrPort().Addr()
	case *net.TCPAddr:
		return a.AddrPort().Addr()
	}
	return netip.Addr{}
}

// replySources converts the control messages of queries to those of their replies. It remembers the
// last conversion, because most queries arrive at the same address.
type replySources struct{ received, source []byte }

// of returns the control message that sends a reply from the address that received the query. It
// returns nil if the received control messages do not name that address.
func (s *replySources) of(received []byte) []byte {
	if bytes.Equal(received, s.received) {
		return s.source
	}
	s.received = append(s.received[:0], received...)
	switch local := destinationOf(received); {
	case local == nil:
		s.source = nil
	case local.To4() == nil:
		s.source = (&ipv6.ControlMessage{Src: local}).Marshal()
	default: // also for an IPv4 client of a dual-stack socket
		s.source = (&ipv4.ControlMessage{Src: local}).Marshal()
	}
	return s.source
}

// destinationOf returns the destination address in the control messages of a packet, or nil.
func destinationOf(received []byte) net.IP {
	var v6 ipv6.ControlMessage
	if err := v6.Parse(received); err == nil && v6.Dst != nil {
		return v6.Dst
	}
	var v4 ipv4.ControlMessage
	if err := v4.Parse(received); err == nil {
		return v4.Dst
	}
	return nil
}

// packet is one query of a batch, and its reply.
type packet struct {
	query, reply []byte
	from         sender
}

// batchIO reads and writes batches of packets on one socket, for one goroutine.
type batchIO interface {
	// read returns the packets that are queued in the socket, and whether they have filled the
	// batch. The packets are valid until the next call. If the socket is empty and the argument is
	// true, the method blocks until one packet arrives. It never waits for the batch to fill.
	read(wait bool) (batch []packet, full bool, err error)
	// write sends the replies in a batch that are not empty. A reply that cannot be sent does not
	// affect the other replies. If the socket's send buffer is full, write may stop and return the
	// rest of the batch, so that the caller need not wait.
	write(batch []packet) (unsent []packet)
	// close frees the buffers.
	close()
}

// singleIO is the batchIO for any socket. It reads one packet at a time, and always blocks until a
// packet arrives. The additional reading goroutines of a [packetServer] therefore never find the
// socket empty, and run until the server stops.
//
// It is used on systems other than Linux, in the simulated networks of tests, and if a seccomp
// filter forbids recvmmsg or sendmmsg. With singleIO, the reading goroutine blocks if the socket's
// send buffer is full.
type singleIO struct {
	socket          *packetSocket
	batch           [1]packet
	buffer, control []byte
	sources         replySources
}

func newSingleIO(p *packetSocket) *singleIO {
	return &singleIO{socket: p, buffer: make([]byte, maxUDPQuery), control: make([]byte, p.controlSize)}
}

func (s *singleIO) read(bool) (_ []packet, full bool, err error) {
	var n, controlLength int
	p := &s.batch[0]
	switch {
	case s.socket.udp == nil:
		n, p.from.generic, err = s.socket.conn.ReadFrom(s.buffer)
	case len(s.control) == 0:
		n, p.from.address, err = s.socket.udp.ReadFromUDPAddrPort(s.buffer)
	default:
		n, controlLength, _, p.from.address, err = s.socket.udp.ReadMsgUDPAddrPort(s.buffer, s.control)
	}
	if err != nil {
		return nil, false, err
	}
	p.query, p.from.source = s.buffer[:n], s.sources.of(s.control[:controlLength])
	return s.batch[:], true, nil
}

func (s *singleIO) write(batch []packet) []packet {
	s.socket.write(batch[0].reply, &batch[0].from)
	return nil
}

func (s *singleIO) close() {}
