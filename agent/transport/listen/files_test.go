package listen

import (
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

var (
	etcdPort      = Port{Name: "etcd"}
	relayedPort   = Port{Name: "etcd", Relayed: true}
	dnsPort       = Port{Name: "DNS"}
	httpPort      = Port{Name: "HTTP", SharesItself: true}
	zookeeperPort = Port{Name: "zookeeper", Sessions: true}
)

// closableConn is a connection that only records whether it has been closed.
type closableConn struct {
	sourcedConn
	closed atomic.Bool
}

func (c *closableConn) Close() error { c.closed.Store(true); return nil }

// connectTo tries to open count connections from a host, and returns those that b admits.
func connectTo(b *FileBudget, port Port, host byte, count int) (admitted []*closableConn) {
	for range count {
		conn := &closableConn{host: host}
		if b.Admit(port, conn, func(net.Addr, error) {}) != nil {
			admitted = append(admitted, conn)
		}
	}
	synctest.Wait()
	return admitted
}

func stillOpen(conns []*closableConn) []*closableConn {
	return slices.DeleteFunc(slices.Clone(conns), func(c *closableConn) bool { return c.closed.Load() })
}

func TestFileBudgetIsSharedByAllPorts(t *testing.T) {
	// Each client tries to open a number of connections, and must have want of them in the end. The
	// budget has 48 descriptors, and sessions take precedence up to 32.
	type client struct {
		port        Port
		host        byte
		tries, want int
	}
	for name, clients := range map[string][]client{
		"one port can use everything":       {{dnsPort, 1, 99, 48}},
		"a relayed connection counts twice": {{dnsPort, 1, 1, 1}, {relayedPort, 1, 99, 23}},
		"the heaviest address gives way":    {{dnsPort, 1, 10, 10}, {etcdPort, 2, 99, 33}, {etcdPort, 3, 5, 5}},
		"two leaks get equal shares":        {{etcdPort, 1, 99, 24}, {dnsPort, 2, 99, 24}},
		"more ports give no larger share":   {{etcdPort, 1, 24, 12}, {dnsPort, 1, 24, 12}, {etcdPort, 2, 99, 24}},
		"ports of one address share":        {{etcdPort, 1, 99, 40}, {httpPort, 1, 5, 5}, {dnsPort, 1, 3, 3}},
		"one eviction makes room for two":   {{relayedPort, 1, 99, 22}, {dnsPort, 2, 4, 4}},
		"two evictions make room for one":   {{dnsPort, 1, 99, 44}, {relayedPort, 2, 2, 2}},
		"HTTP does not evict HTTP":          {{httpPort, 1, 99, 47}, {httpPort, 2, 5, 0}, {dnsPort, 3, 1, 1}},
		"sessions evict lighter addresses":  {{httpPort, 1, 24, 8}, {httpPort, 2, 24, 8}, {zookeeperPort, 3, 99, 32}},
		"sessions stay for lighter ones":    {{zookeeperPort, 1, 32, 32}, {dnsPort, 2, 99, 14}, {dnsPort, 3, 2, 2}},
		"leaked sessions give way":          {{zookeeperPort, 1, 99, 32}, {dnsPort, 2, 99, 16}},
		"sessions share with sessions":      {{zookeeperPort, 1, 99, 24}, {zookeeperPort, 2, 99, 24}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := NewFileBudget(64)
				var admitted [][]*closableConn
				for _, c := range clients {
					admitted = append(admitted, connectTo(b, c.port, c.host, c.tries))
				}
				for i, c := range clients {
					open := stillOpen(admitted[i])
					if len(open) != c.want {
						t.Errorf("host %d has %d connections to %s, want %d", c.host, len(open), c.port.Name, c.want)
					}
					if !slices.Equal(open, admitted[i][:len(open)]) {
						t.Errorf("host %d has lost connections other than its newest ones", c.host)
					}
				}
			})
		})
	}
}

func TestFileBudgetGrowsWithTheLimit(t *testing.T) {
	for limit, want := range map[uint64]int{1024: 768, 65536: 55296} {
		if got := NewFileBudget(limit).capacity; got != want {
			t.Errorf("%d files allow %d descriptors, want %d", limit, got, want)
		}
	}
	for _, unlimited := range []uint64{0, 1<<64 - 1} {
		if got := NewFileBudget(unlimited).capacity; got < 1<<30 {
			t.Errorf("%d files allow only %d descriptors", unlimited, got)
		}
	}
}

func TestClosedConnectionFreesItsDescriptorsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewFileBudget(64)
		var conns []net.Conn
		for host := range byte(2) { // the second host evicts half of the first host's connections
			for range 48 {
				conn := &closableConn{host: host}
				if counted := b.Admit(zookeeperPort, conn, func(net.Addr, error) {}); counted != nil {
					conns = append(conns, counted)
				}
			}
		}
		for _, conn := range conns {
			conn.Close()
		}
		if b.used != 0 || b.usedBySessions != 0 {
			t.Errorf("%d descriptors are still counted, %d of them for sessions", b.used, b.usedBySessions)
		}
	})
}

func TestFileBudgetExplainsRefusalsAndEvictions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, reasons := NewFileBudget(4), make(chan string, 9)
		for _, host := range []byte{1, 1, 1, 1, 2} {
			b.Admit(etcdPort, &closableConn{host: host}, func(client net.Addr, reason error) {
				reasons <- client.String() + " " + reason.Error()
			})
		}
		for range 2 {
			reason := <-reasons
			for _, want := range []string{"192.0.2.1:", "limit of 4 open files", "3 file descriptors", "has 3 connections"} {
				if !strings.Contains(reason, want) {
					t.Errorf("%q lacks %q", reason, want)
				}
			}
		}
	})
}

func TestDNSConnectionsCountAgainstTheFileBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logged strings.Builder
		logger := slog.New(slog.NewTextHandler(&logged, nil))
		c := Config{Files: NewFileBudget(4), Logger: logger}
		plain, secured := &memorySocket{conns: make(chan net.Conn)}, &memorySocket{conns: make(chan net.Conn)}
		s := Sockets{DNSStreams: []net.Listener{plain}}
		if err := s.open(c); err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		defer secured.Close()
		// Accept below the TLS layer, where connections are counted before their handshake.
		for _, l := range []net.Listener{s.DNSStreams[0], newDNSTLSLimit(0, logger).secure(secured, c).Listener} {
			go func() {
				for err := error(nil); err == nil; {
					_, err = l.Accept()
				}
			}()
		}
		var conns []*closableConn
		for _, socket := range []*memorySocket{plain, secured, plain, secured} {
			conns = append(conns, &closableConn{host: 1})
			socket.conns <- conns[len(conns)-1]
			synctest.Wait()
		}
		if open := len(stillOpen(conns)); open != 3 || !strings.Contains(logged.String(), "limit of 4 open files") {
			t.Errorf("%d connections are open, want 3 and a warning; log: %s", open, &logged)
		}
	})
}

func TestAdmitWaitsUntilEvictedConnectionsAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, closing := NewFileBudget(8), make(chan struct{})
		// The relayed connection needs two evictions, and only the first of them is slow.
		heavy := ClientAddr(sourcedConn{host: 1})
		connectTo(b, dnsPort, 1, 5)
		release := b.Add(dnsPort, heavy, func(error) { <-closing })
		var admitted atomic.Bool
		go func() {
			admitted.Store(b.Admit(relayedPort, &closableConn{host: 2}, nil) != nil)
		}()
		if synctest.Wait(); admitted.Load() {
			t.Error("Admit has returned while an evicted connection is still open")
		}
		release() // would block if Admit held the budget's lock
		close(closing)
		if synctest.Wait(); !admitted.Load() {
			t.Error("Admit has not returned")
		}
	})
}

func TestManyLightAddressesLeaveRoomForOtherPorts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewFileBudget(256)
		for host := range byte(200) {
			connectTo(b, etcdPort, 1+host, 1)
		}
		if http, dns := connectTo(b, httpPort, 201, 9), connectTo(b, dnsPort, 202, 1); len(http) != 4 || len(dns) != 1 {
			t.Errorf("admitted %d HTTP and %d DNS connections, want 4 and 1", len(http), len(dns))
		}
	})
}
