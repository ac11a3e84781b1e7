package gossip

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// virtualNetwork connects pools in memory, so that they can run under testing/synctest.
type virtualNetwork struct {
	t              *testing.T
	hosts          sync.Map // by netip.AddrPort
	bytes, streams atomic.Int64
}

// host is a pool with its sockets.
type host struct {
	*Pool
	network *virtualNetwork
	at      netip.AddrPort
	packets chan datagram
	conns   chan net.Conn
	closed  <-chan struct{}
	cancel  context.CancelFunc

	cut     atomic.Bool  // drops all traffic
	resumes atomic.Int64 // it receives nothing before this Unix time in nanoseconds
}

type datagram struct {
	from netip.AddrPort
	data []byte
}

// open starts a member with default timing. Number 0 is a server.
func (v *virtualNetwork) open(i int, change ...func(*Config)) *host {
	cfg := Config{Datacenter: "dc1", Self: Member{Name: fmt.Sprint("node-", i), ID: nodeID(i), Tags: map[string]string{
		"build": "1.0.0:abcdef12", ClusterTag: "0123456789abcdef0123456789abcdef",
	}}}
	if i == 0 {
		server(&cfg)
	}
	for _, f := range change {
		f(&cfg)
	}
	p, err := newPool(cfg)
	if err == nil {
		err = p.keyring.load(cfg.Key)
	}
	if err != nil {
		v.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	h := &host{
		Pool: p, network: v, at: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)}), 8301),
		packets: make(chan datagram, 512), conns: make(chan net.Conn, 128), closed: ctx.Done(), cancel: cancel,
	}
	v.hosts.Store(h.at, h)
	p.self.at, p.transport.advertise = h.at, h.at
	p.transport.tcp, p.transport.udp, p.transport.connect = sockets{h}, sockets{h}, h.connect
	if _, err := p.serve(cfg); err != nil {
		v.t.Fatal(err)
	}
	go func() { _ = p.Run(ctx) }()
	return h
}

// newVirtualPool starts members 100 ms apart, and joins each to the first.
func newVirtualPool(t *testing.T, size int, change ...func(*Config)) (*virtualNetwork, []*host) {
	v := &virtualNetwork{t: t}
	t.Cleanup(func() {
		for _, h := range v.hosts.Range {
			_ = h.(*host).Close()
		}
		time.Sleep(2 * time.Minute) // memberlist does not wait for its goroutines
	})
	hosts := []*host{v.open(0, change...)}
	for i := 1; i < size; i++ {
		hosts = append(hosts, v.open(i, change...))
		if _, err := hosts[i].Join(t.Context(), []string{hosts[0].at.String()}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond)
	}
	return v, hosts
}

// route returns the host at an address, or nil if it is unreachable.
func (h *host) route(to netip.AddrPort) *host {
	if other, ok := h.network.hosts.Load(to); ok && !h.cut.Load() && !other.(*host).cut.Load() {
		return other.(*host)
	}
	return nil
}

func (h *host) connect(ctx context.Context, _, address string) (net.Conn, error) {
	h.network.streams.Add(1)
	to := h.route(netip.MustParseAddrPort(address))
	if to == nil {
		<-ctx.Done()
		return nil, os.ErrDeadlineExceeded
	}
	near, far := net.Pipe()
	select {
	case to.conns <- virtualConn{far, h}:
	default:
	}
	return virtualConn{near, to}, nil
}

type virtualConn struct {
	net.Conn
	peer *host
}

func (c virtualConn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.peer.at) }

func (c virtualConn) Write(b []byte) (int, error) {
	c.peer.network.bytes.Add(int64(len(b)))
	return c.Conn.Write(b)
}

// sockets implements a host's listener and packet connection.
type sockets struct{ *host }

func (s sockets) Addr() net.Addr      { return net.TCPAddrFromAddrPort(s.at) }
func (s sockets) LocalAddr() net.Addr { return net.UDPAddrFromAddrPort(s.at) }
func (s sockets) Close() error        { s.cancel(); return nil }
func (s sockets) awaitResume()        { time.Sleep(time.Until(time.Unix(0, s.resumes.Load()))) }

func (s sockets) Accept() (net.Conn, error) {
	select {
	case conn := <-s.conns:
		s.awaitResume()
		return conn, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

func (s sockets) ReadFromUDPAddrPort(b []byte) (int, netip.AddrPort, error) {
	select {
	case d := <-s.packets:
		s.awaitResume()
		return copy(b, d.data), d.from, nil
	case <-s.closed:
		return 0, netip.AddrPort{}, net.ErrClosed
	}
}

func (s sockets) WriteToUDPAddrPort(b []byte, addr netip.AddrPort) (int, error) {
	s.network.bytes.Add(int64(len(b)))
	if to := s.route(addr); to != nil {
		select {
		case to.packets <- datagram{s.at, bytes.Clone(b)}:
		default:
		}
	}
	return len(b), nil
}

// untilLive returns how long it takes until every host counts the given number of live members.
func untilLive(t *testing.T, want int, hosts ...*host) time.Duration {
	t.Helper()
	began := time.Now()
	for _, h := range hosts {
		for ; h.Live() != want; time.Sleep(100 * time.Millisecond) {
			if time.Since(began) > 10*time.Minute {
				t.Fatalf("%s counts %d live members, want %d", h.self.name, h.Live(), want)
			}
		}
	}
	return time.Since(began)
}
