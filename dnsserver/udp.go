package dnsserver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"sync"

	"github.com/miekg/dns"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"

	"github.com/muster-sd/muster/agent/backoff"
)

// packetSocket reads queries from a UDP socket and writes the replies.
type packetSocket struct {
	conn net.PacketConn
	// udp is conn if that is a *net.UDPConn.
	udp *net.UDPConn
	// wildcard is set if conn listens on all addresses. Replies must leave from the
	// address that received the query, which the kernel reports with each packet.
	wildcard bool
}

// sender is the address of a client, in the form that the socket uses.
type sender struct {
	address netip.AddrPort
	session *dns.SessionUDP
	generic net.Addr
}

// host is the IP address of a client, or invalid if it has none.
func (s *sender) host() netip.Addr {
	switch {
	case s.session != nil:
		return hostOf(s.session.RemoteAddr())
	case s.generic != nil:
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

func newPacketSocket(conn net.PacketConn) (*packetSocket, error) {
	p := &packetSocket{conn: conn}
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
	p.wildcard = true
	// A socket supports the options of its own family, and a dual-stack socket both.
	err4 := ipv4.NewPacketConn(udp).SetControlMessage(ipv4.FlagDst|ipv4.FlagInterface, true)
	err6 := ipv6.NewPacketConn(udp).SetControlMessage(ipv6.FlagDst|ipv6.FlagInterface, true)
	if err4 != nil && err6 != nil {
		return nil, fmt.Errorf("cannot enable destination address reporting on %s: %w", local, err4)
	}
	return p, nil
}

func (p *packetSocket) read(b []byte) (n int, from sender, err error) {
	switch {
	case p.wildcard:
		n, from.session, err = dns.ReadFromSessionUDP(p.udp, b)
	case p.udp != nil:
		n, from.address, err = p.udp.ReadFromUDPAddrPort(b)
	default:
		n, from.generic, err = p.conn.ReadFrom(b)
	}
	return n, from, err
}

func (p *packetSocket) write(b []byte, to sender) error {
	var err error
	switch {
	case p.wildcard:
		_, err = dns.WriteToSessionUDP(p.udp, b, to.session)
	case p.udp != nil:
		_, err = p.udp.WriteToUDPAddrPort(b, to.address)
	default:
		_, err = p.conn.WriteTo(b, to.generic)
	}
	return err
}

// packetServer answers the queries of one UDP socket. The goroutine that reads a
// packet also answers it, while another one reads the next packet.
type packetServer struct {
	server *Server
	socket *packetSocket
	// readCtx ends when the server stops reading queries. queryCtx ends when active
	// queries are cancelled.
	readCtx, queryCtx context.Context
	// slots limits the number of goroutines over all sockets. The caller of run takes
	// the slot of the first one.
	slots chan struct{}

	group sync.WaitGroup
	mu    sync.Mutex
	// reading is the number of goroutines that wait for a packet.
	reading int
	// err is the error that stopped the server, if any.
	err error
}

// run answers queries until readCtx ends or the socket fails permanently.
func (p *packetServer) run() error {
	p.mu.Lock()
	p.reading++
	p.mu.Unlock()
	p.startReader()
	p.group.Wait()
	return p.err
}

// startReader starts a goroutine. The caller has taken a slot and counted it in
// reading.
func (p *packetServer) startReader() {
	p.group.Go(func() {
		defer func() { <-p.slots }()
		p.serve()
	})
}

// serve reads and answers queries until the server stops or enough other goroutines
// are reading.
func (p *packetServer) serve() {
	sc := p.server.scratches.Get().(*scratch)
	defer p.server.scratches.Put(sc)
	if cap(sc.query) < maxUDPQuery {
		sc.query = make([]byte, maxUDPQuery)
	}
	query := sc.query[:maxUDPQuery]
	for {
		n, from, err := p.socket.read(query)
		if err != nil {
			if p.endsReading(err) {
				return
			}
			continue
		}
		p.ensureReader()
		ctx := newQueryContext(p.queryCtx, lookupTimeout, from.host())
		sc.out = p.server.respond(ctx, query[:n], sc.out[:0], UDP, sc)
		ctx.end()
		if len(sc.out) > 0 {
			if err := p.socket.write(sc.out, from); err != nil {
				p.server.config.Logger.Debug("Cannot send a DNS reply", "error", err)
			}
		}
		if !p.keepsReading() {
			return
		}
	}
}

// ensureReader starts another reader if no goroutine waits for the next packet. If
// all slots are taken, packets wait until a goroutine is free.
func (p *packetServer) ensureReader() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reading--
	if p.reading > 0 {
		return
	}
	select {
	case p.slots <- struct{}{}:
		p.reading++
		p.startReader()
	default:
	}
}

// keepsReading reports whether the goroutine should read another packet.
func (p *packetServer) keepsReading() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reading >= idleUDPReaders {
		return false
	}
	p.reading++
	return true
}

// endsReading reports whether a read error should end the goroutine.
func (p *packetServer) endsReading(err error) bool {
	if p.readCtx.Err() != nil {
		return true
	}
	if errors.Is(err, net.ErrClosed) {
		p.mu.Lock()
		p.err = fmt.Errorf("cannot read DNS queries from %s: %w", p.socket.conn.LocalAddr(), err)
		p.mu.Unlock()
		return true
	}
	p.server.config.Logger.Debug("Cannot read a DNS query", "error", err)
	backoff.Sleep(p.readCtx, retryDelay)
	return p.readCtx.Err() != nil
}
