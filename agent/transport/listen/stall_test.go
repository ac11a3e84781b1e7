package listen

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/certs/certstest"
)

// sourcedConn is a connection that seems to come from the TCP address 192.0.2.host.
type sourcedConn struct {
	net.Conn
	host byte
}

func (c sourcedConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, c.host)} }

// memorySocket is a listener in memory.
type memorySocket struct {
	conns chan net.Conn
	once  sync.Once
}

func (s *memorySocket) Accept() (net.Conn, error) { return pipeListener{conns: s.conns}.Accept() }
func (s *memorySocket) Addr() net.Addr            { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 853} }
func (s *memorySocket) Close() error              { s.once.Do(func() { close(s.conns) }); return nil }

// connect opens a connection from the address 192.0.2.host.
func (s *memorySocket) connect(t *testing.T, host byte) net.Conn {
	near, far := net.Pipe()
	t.Cleanup(func() { _ = near.Close() })
	s.conns <- sourcedConn{far, host}
	return near
}

// stall opens count connections from one address, which send the bytes in sent and nothing more.
func (s *memorySocket) stall(t *testing.T, host byte, count int, sent string) {
	for range count {
		conn := s.connect(t, host)
		if sent != "" {
			go func() { _, _ = io.WriteString(conn, sent) }()
		}
	}
	synctest.Wait()
}

const (
	testHandshakeTimeout = 5 * time.Second
	// helloStart is the beginning of a TLS record with a ClientHello.
	helloStart = "\x16\x03\x01"
)

func clientHandshake(conn net.Conn) error {
	return tls.Client(conn, &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}}).Handshake()
}

// forEachTLSPort runs test in virtual time, for each way in which [Sockets] opens a TLS listener.
func forEachTLSPort(t *testing.T, test func(*testing.T, *memorySocket, *tlsListener)) {
	own := certstest.NewAuthority(t, "ca").Issue(t, "server")
	pair, err := certs.ReadCertificate(own.Cert, own.Key)
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{Certificates: []tls.Certificate{*pair}, SessionTicketsDisabled: true}
	security := TLS{Config: func() *tls.Config { return config }, Timeout: testHandshakeTimeout, Logger: slog.New(slog.DiscardHandler)}
	for name, open := range map[string]func(*Sockets, net.Listener) ([]net.Listener, error){
		"HTTPS": func(s *Sockets, l net.Listener) ([]net.Listener, error) {
			s.HTTPS = []net.Listener{l}
			err := s.open(Config{TLS: security})
			return s.HTTPS, err
		},
		"DNS": func(_ *Sockets, l net.Listener) ([]net.Listener, error) {
			return []net.Listener{newDNSTLSLimit(0, security.Logger).secure(l, Config{Files: NewFileBudget(0), SecureDNS: security})}, nil
		},
		"etcd": func(s *Sockets, l net.Listener) ([]net.Listener, error) {
			s.Protocols = map[string]net.Listener{"etcd": l}
			return s.OpenProtocol(Protocol{Name: "etcd", Addrs: []string{"unused"}, Admit: func(c net.Conn) net.Conn { return c }, TLS: &security})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				socket := &memorySocket{conns: make(chan net.Conn, maxDNSTLSConns)}
				opened, err := open(new(Sockets), socket)
				if err != nil {
					t.Fatal(err)
				}
				l := opened[0].(*tlsListener)
				go func() {
					for _, err := l.Accept(); err == nil; _, err = l.Accept() {
					}
				}()
				test(t, socket, l)
				if err := l.Close(); err != nil || len(l.clientSlots.clients) > 0 {
					t.Errorf("Close returned %v, and left the slots of %d addresses", err, len(l.clientSlots.clients))
				}
			})
		})
	}
}

func TestStalledConnectionsDelayNoOtherAddress(t *testing.T) {
	for name, sent := range map[string]string{"silent": "", "in the handshake": helloStart} {
		t.Run(name, func(t *testing.T) {
			forEachTLSPort(t, func(t *testing.T, socket *memorySocket, _ *tlsListener) {
				socket.stall(t, 1, maxHandshakes+1, sent)
				began := time.Now()
				if err := clientHandshake(socket.connect(t, 2)); err != nil || time.Since(began) > 0 {
					t.Errorf("the handshake returned %v after %v", err, time.Since(began))
				}
			})
		})
	}
}

// The connections of a proxy that exceed the limit on concurrent handshakes wait for their turn.
// That wait does not count toward their handshake timeout.
func TestConnectionsOfAProxyWaitForSlots(t *testing.T) {
	forEachTLSPort(t, func(t *testing.T, socket *memorySocket, _ *tlsListener) {
		socket.stall(t, 1, 2*maxClientHandshakes, helloStart)
		began := time.Now()
		var clients sync.WaitGroup
		for range maxClientHandshakes + 1 {
			conn := socket.connect(t, 1)
			clients.Go(func() {
				if err := clientHandshake(conn); err != nil {
					t.Error(err)
				}
			})
		}
		clients.Wait()
		if waited := time.Since(began); waited != 2*testHandshakeTimeout {
			t.Errorf("the clients waited for %v, want %v", waited, 2*testHandshakeTimeout)
		}
	})
}

func TestNewConnectionsStayInTheBacklogWhileAllSlotsAreTaken(t *testing.T) {
	forEachTLSPort(t, func(t *testing.T, socket *memorySocket, _ *tlsListener) {
		socket.stall(t, 1, maxClientHandshakes, helloStart)
		socket.stall(t, 2, maxClientHandshakes, helloStart)
		socket.stall(t, 3, 3, "")
		// The listener was already waiting in Accept, so it has taken one connection.
		if waiting := len(socket.conns); waiting != 2 {
			t.Errorf("%d connections are in the backlog, want 2", waiting)
		}
	})
}

func TestBurstStaysInTheBacklogUntilItsAddressStalls(t *testing.T) {
	forEachTLSPort(t, func(t *testing.T, socket *memorySocket, _ *tlsListener) {
		socket.stall(t, 1, maxClientHandshakes-1, helloStart)
		if err := clientHandshake(socket.connect(t, 1)); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		expectBacklog := func(want int) {
			t.Helper()
			synctest.Wait()
			if waiting := len(socket.conns); waiting != want {
				t.Errorf("%d connections are in the backlog, want %d", waiting, want)
			}
		}
		socket.stall(t, 1, 1, helloStart) // takes the last slot
		expectBacklog(0)
		queued := socket.connect(t, 1)
		synctest.Wait()
		go func() { _, _ = io.WriteString(queued, helloStart) }()
		synctest.Wait()
		socket.stall(t, 1, 3, helloStart)
		expectBacklog(2)
		if err := clientHandshake(socket.connect(t, 2)); err != nil || time.Since(began) != handshakeStall {
			t.Errorf("the handshake of another address returned %v after %v", err, time.Since(began))
		}
	})
}

func TestDNSTLSLimitLeavesRoomForOtherAddresses(t *testing.T) {
	for _, c := range []struct {
		fileLimit    uint64
		first, total int
	}{{0, 4096, 5120}, {1 << 20, 4096, 5120}, {10000, 2000, 2500}, {1024, 1024, 1280}} {
		limit := newDNSTLSLimit(c.fileLimit, slog.New(slog.DiscardHandler))
		var open []net.Conn
		fill := func(host byte) (admitted int) {
			for ; admitted <= c.total; admitted++ {
				near, _ := net.Pipe()
				conn := limit.admit(sourcedConn{near, host})
				if conn == nil {
					break
				}
				open = append(open, conn)
			}
			return admitted
		}
		if first, second := fill(1), fill(2); first != c.first || second < c.first/5 {
			t.Errorf("%+v: two addresses got %d and %d connections", c, first, second)
		}
		for host := range byte(20) {
			fill(3 + host)
		}
		if len(open) != c.total {
			t.Errorf("%+v: all addresses together got %d connections", c, len(open))
		}
		for _, conn := range open {
			_ = conn.Close()
		}
		if again := fill(1); again != c.first {
			t.Errorf("%+v: got %d connections after all were closed", c, again)
		}
	}
}

func TestDNSTLSRefusalNamesItsCauseAndRemedy(t *testing.T) {
	for _, c := range []struct {
		fileLimit uint64
		// addresses is the number of addresses that connect in turn until one is refused.
		addresses int
		want      string
	}{
		{1024, 1, "this address has too many of the open connections; raise the agent's limit of open files"},
		{0, 1, "this address has too many of the open connections; have the clients keep fewer"},
		{1024, maxDNSTLSConns, "the limit of open connections is reached; raise the agent's limit of open files"},
		{0, maxDNSTLSConns, "the limit of open connections is reached; have the clients keep fewer"},
	} {
		var logged strings.Builder
		limit := newDNSTLSLimit(c.fileLimit, slog.New(slog.NewTextHandler(&logged, nil)))
		for i := 0; i <= maxDNSTLSConns && logged.Len() == 0; i++ {
			host := i % c.addresses
			limit.admit(remoteConn{from: net.IPv4(10, 0, byte(host>>8), byte(host))})
		}
		if !strings.Contains(logged.String(), c.want) {
			t.Errorf("%+v: the log has %q", c, logged.String())
		}
	}
}

// remoteConn is a connection that has only a remote address.
type remoteConn struct {
	net.Conn
	from net.IP
}

func (c remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: c.from, Port: 1} }
