package agenttest

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/transport/listen"
	"github.com/muster-sd/muster/internal/testenv/bubble"
)

// latency is the one-way delay of a healthy link in virtual time. Without a delay, a test that
// repeats a request in a loop would keep virtual time from advancing.
const latency = 500 * time.Microsecond

// Virtual runs a test in virtual time, in parallel with other tests. The agents that it starts with its
// own t share one [Net] in memory, and open no real sockets:
//
//	func TestFailover(t *testing.T) { agenttest.Virtual(t, testFailover) }
//
// The test runs in a [testing/synctest] bubble, so it cannot call t.Run or t.Parallel. It fails if any
// goroutine that it started never ends.
func Virtual(t *testing.T, test func(*testing.T)) {
	t.Helper()
	t.Parallel()
	leaked := bubble.Run(t, func(t *testing.T) {
		network := memnet.New(0, latency)
		v := &virtual{net: &Net{network: network}, observer: network.Observer(loopback)}
		v.client = &http.Client{Transport: &http.Transport{DialContext: v.observer.Dial}}
		virtualTests.Store(t, v)
		t.Cleanup(func() {
			virtualTests.Delete(t)
			v.observer.Kill(0)
		})
		test(t)
	})
	if leaked != "" {
		t.Errorf("the test leaked goroutines: %s", leaked)
	}
}

// Address gives the host of an agent in a [Virtual] test an IP address other than the loopback address.
func Address(ip string) Option {
	return func(s *settings) {
		s.address = netip.MustParseAddr(ip)
		HCL(`bind_addr = "` + ip + `"`)(s)
	}
}

// onHost combines the agent's IP address with the port in address.
func (s *settings) onHost(address string) netip.AddrPort {
	return netip.AddrPortFrom(cmp.Or(s.address, loopback), portOf(address))
}

// virtual is the environment of one test in virtual time.
type virtual struct {
	net      *Net
	observer *memnet.Host // sends the test's own requests, free of faults
	client   *http.Client
	ports    atomic.Int64 // number of ports that Ports has handed out
}

func (v *virtual) reservePorts(count int) []int {
	const first = 12000 // below the ephemeral ports
	ports := make([]int, count)
	for i := range ports {
		ports[i] = first + int(v.ports.Add(1))
	}
	return ports
}

// virtualTests maps each running test in virtual time to its *virtual.
var virtualTests sync.Map

// virtualOf returns the environment of a test, or nil if the test runs in real time.
func virtualOf(t testing.TB) *virtual {
	found, _ := virtualTests.Load(t)
	v, _ := found.(*virtual)
	return v
}

// netFor returns the network for a new cluster, seeded with seed. In a [Virtual] test, all clusters
// share the test's network.
func netFor(t testing.TB, seed uint64) *Net {
	if v := virtualOf(t); v != nil {
		v.net.Seed(seed)
		return v.net
	}
	return NewNet(seed)
}

// dataDir returns a new data directory.
func dataDir(t testing.TB) string {
	if virtualOf(t) != nil {
		return bubble.TempDir(t)
	}
	return t.TempDir()
}

// Dial connects to an address on the agent's network, like [net.Dialer.DialContext].
func (a *Agent) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	if a.virtual != nil {
		return a.virtual.observer.Dial(ctx, network, address)
	}
	return new(net.Dialer).DialContext(ctx, network, address)
}

// Client returns the HTTP client that reaches the agents of a test. It adds no token.
func Client(t testing.TB) *http.Client {
	if v := virtualOf(t); v != nil {
		return v.client
	}
	return http.DefaultClient
}

// Client returns the [Client] of the agent's test.
func (a *Agent) Client() *http.Client { return Client(a.t) }

// ServeHTTP runs an HTTP server on a new host of a [Virtual] test's [Net], and returns its URL. Health checks
// can reach it.
func ServeHTTP(t testing.TB, host string, handler http.Handler) string {
	t.Helper()
	process := virtualOf(t).net.network.Host(host, loopback)
	l, err := process.Listen(0)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: handler}
	t.Cleanup(func() { server.Close() })
	go func() { _ = server.Serve(l) }()
	return "http://" + l.Addr().String()
}

// openVirtualSockets opens the server, HTTP and DNS sockets of an agent in memory.
func openVirtualSockets(t testing.TB, host *memnet.Host, at fixedPorts) listen.Sockets {
	t.Helper()
	server, serverErr := host.Listen(portOf(at.server))
	web, webErr := host.Listen(portOf(at.http))
	streams, packets, dnsErr := host.ListenBoth(portOf(at.dns))
	if err := errors.Join(serverErr, webErr, dnsErr); err != nil {
		t.Fatal(err)
	}
	return listen.Sockets{Server: server, HTTP: []net.Listener{web}, DNSStreams: []net.Listener{streams}, DNSPackets: []net.PacketConn{packets}}
}

// addVirtualSockets opens the optional ports of a configuration, which the agent would open as real sockets.
func addVirtualSockets(sockets *listen.Sockets, host *memnet.Host, cfg *config.Config) error {
	if len(cfg.DNSTLSAddrs) > 0 || (!cfg.Server && len(cfg.Etcd.Addrs)+len(cfg.ZooKeeper.Addrs) > 0) {
		return errors.New("DNS over TLS, and etcd and ZooKeeper on client agents, need real sockets")
	}
	sockets.Protocols = map[string]net.Listener{}
	for name, addrs := range map[string][]string{"https": cfg.HTTPSAddrs, "etcd": cfg.Etcd.Addrs, "zookeeper": cfg.ZooKeeper.Addrs, "xds": cfg.XDS.Addrs} {
		for _, address := range addrs {
			l, err := host.Listen(portOf(address))
			switch {
			case err != nil:
				return err
			case name == "https":
				sockets.HTTPS = append(sockets.HTTPS, l)
			default:
				sockets.Protocols[name] = l
			}
		}
	}
	return nil
}

func portOf(address string) uint16 { return netip.MustParseAddrPort(address).Port() }
