package relay

import (
	"context"
	"io"
	"net"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
)

func TestAdvertisedListener(t *testing.T) {
	for _, c := range []struct {
		addrs      []string
		from, want string
	}{
		{nil, "10.0.0.2", ""},
		{[]string{"0.0.0.0:1"}, "10.0.0.2", "10.0.0.1:1"},
		{[]string{"127.0.0.1:1"}, "10.0.0.2", ""},
		{[]string{"127.0.0.1:1"}, "10.0.0.1", "127.0.0.1:1"},
		{[]string{"127.0.0.1:1", "[fd00::1]:1"}, "10.0.0.2", "[fd00::1]:1"},
		{[]string{"172.17.0.1:1", "10.0.0.1:1", "[::1]:1"}, "10.0.0.2", "10.0.0.1:1"},
	} {
		server := gossip.Member{Addr: netip.MustParseAddr("10.0.0.1"), Tags: map[string]string{}}
		Advertise(server, "etcd", c.addrs, true, true)
		if got := Advertised(server, "etcd", netip.MustParseAddr(c.from)); got != (Listener{c.want, c.want != "", c.want != ""}) {
			t.Errorf("%v from %s: got %v, want %q", c.addrs, c.from, got, c.want)
		}
	}
}

func listen(t *testing.T) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// echo starts a server that reads each request to its end, and returns it with its own ID.
func echo(t *testing.T, id string) Server {
	l := listen(t)
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			request, _ := io.ReadAll(conn)
			conn.Write(append(request, id...))
			conn.Close()
		}
	}()
	return Server{id, l.Addr().String()}
}

func TestRelayPrefersHealthyServer(t *testing.T) {
	for healthy, want := range map[string]string{"a": "to a", "b": "to b", "unreachable": "to a", "outdated": "to a"} {
		servers, l := []Server{{"unreachable", "127.0.0.1:0"}, echo(t, "outdated"), echo(t, "a"), echo(t, "b")}, listen(t)
		r := Relay{
			Servers: fakeServers{
				list:    servers,
				healthy: func(_ context.Context, id string) bool { return id == healthy },
				admit: func(_ context.Context, s Server) error {
					if s.ID == "outdated" {
						return ErrNoServer
					}
					return nil
				},
			},
			Rejected: func(_ net.Addr, err error) { t.Error(err) },
		}
		var running sync.WaitGroup
		running.Go(func() { r.Serve(t.Context(), []net.Listener{l}) })
		t.Cleanup(running.Wait)
		conn, err := net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
		if err != nil {
			t.Fatal(err)
		}
		io.WriteString(conn, "to ")
		conn.CloseWrite()
		if got, err := io.ReadAll(conn); string(got) != want {
			t.Errorf("%s is healthy: got %q, %v; want %q", healthy, got, err, want)
		}
		conn.Close()
	}
}

func TestConnectionsLeaveFailedServer(t *testing.T) {
	a, b := Server{ID: "a"}, Server{ID: "b"}
	for name, c := range map[string]struct {
		alive   []Server
		healthy string
		closed  bool
	}{
		"healthy":            {[]Server{b, a}, "a", false},
		"failed in gossip":   {[]Server{b}, "", true},
		"partitioned":        {[]Server{a, b}, "b", true},
		"no leader anywhere": {[]Server{a, b}, "", false},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := Relay{
				Servers: fakeServers{
					list:    c.alive,
					healthy: func(_ context.Context, id string) bool { return id == c.healthy },
				},
				upstreams: map[Server]*upstream{},
			}
			u := r.acquire(t.Context(), a)
			time.Sleep(2 * maxFailedProbes * checkInterval)
			if closed := u.ctx.Err() != nil; closed != c.closed {
				t.Errorf("%s: closed = %t, want %t", name, closed, c.closed)
			}
			r.release(a, u)
			r.tasks.Wait()
		})
	}
}

// acceptedConns is a listener that also sends each connection that it accepts to a channel.
type acceptedConns struct {
	net.Listener
	conns chan net.Conn
}

func (l acceptedConns) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil {
		l.conns <- conn
	}
	return conn, err
}

func TestEvictedClientFreesTheConnectionToAHungServer(t *testing.T) {
	server, l := listen(t), acceptedConns{listen(t), make(chan net.Conn, 1)}
	r := Relay{
		Servers: fakeServers{
			list:    []Server{{"a", server.Addr().String()}},
			healthy: func(context.Context, string) bool { return true },
		},
	}
	var running sync.WaitGroup
	running.Go(func() { r.Serve(t.Context(), []net.Listener{l}) })
	t.Cleanup(running.Wait)
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	io.WriteString(client, "x")
	hung, err := server.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer hung.Close()
	hung.Read(make([]byte, 1)) // wait until the relay is copying
	(<-l.conns).Close()
	relays := func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return len(r.upstreams) > 0
	}
	for began := time.Now(); relays(); time.Sleep(time.Millisecond) {
		if time.Since(began) > drainTimeout/3 {
			t.Fatal("the connection to the server is still open")
		}
	}
}

// fakeServers has no tunnels. It admits every server unless admit is set.
type fakeServers struct {
	list            []Server
	healthy, cutOff func(ctx context.Context, id string) bool
	admit           func(context.Context, Server) error
}

func (f fakeServers) List() []Server                              { return f.list }
func (f fakeServers) Healthy(ctx context.Context, id string) bool { return f.healthy(ctx, id) }
func (f fakeServers) CutOff(ctx context.Context, id string) bool  { return f.cutOff(ctx, id) }
func (fakeServers) Explain(err error) error                       { return err }

func (f fakeServers) Admit(ctx context.Context, s Server) error {
	if f.admit == nil {
		return nil
	}
	return f.admit(ctx, s)
}

func (fakeServers) Tunnel(context.Context, string, time.Duration) (net.Conn, error) {
	return nil, ErrNoTunnel
}
