package check

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	healthserver "google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/testenv"
	"github.com/muster-sd/muster/internal/testenv/exectest"
)

// probe performs one run of a check as Start would.
func probe(t testing.TB, d Definition, base *tls.Config, limit time.Duration) (health.Status, string) {
	t.Helper()
	c, err := newChecker(&d, base, d.outputLimit(0))
	if err != nil {
		t.Fatal(err)
	}
	return run(t, c, limit)
}

func expectRun(t testing.TB, about string, status health.Status, output string, want health.Status, part string) {
	t.Helper()
	if status != want || !strings.Contains(output, part) {
		t.Errorf("%s: got %s, %q, want %s, %q", about, status, output, want, part)
	}
}

// badPeers are servers that do not follow any protocol.
var badPeers = []struct {
	about  string
	handle func(net.Conn)
}{
	{"says nothing", func(net.Conn) {}},
	{"hangs up at once", func(c net.Conn) { c.Close() }},
	{"garbage", func(c net.Conn) { io.WriteString(c, strings.Repeat("\x00\xff\x16garbage\r\n", 10)); c.Close() }},
	{"garbage without end", func(c net.Conn) {
		for chunk := strings.Repeat("\x7fmore", 1000); ; {
			if _, err := io.WriteString(c, chunk); err != nil {
				return
			}
		}
	}},
	{"closes its half only", func(c net.Conn) { c.(*net.TCPConn).CloseWrite() }},
	{"frames without end", func(c net.Conn) {
		io.WriteString(c, "\x00\x00\x00\x04\x00\x00\x00\x00\x00") // SETTINGS
		for {                                                     // PING
			if _, err := io.WriteString(c, "\x00\x00\x08\x06\x00\x00\x00\x00\x00surprise"); err != nil {
				return
			}
		}
	}},
	{"announces a huge frame", func(c net.Conn) {
		io.WriteString(c, "\x00\x00\x00\x04\x00\x00\x00\x00\x00\xff\xff\xff\x01\x04\x00\x00\x00\x01")
	}},
}

// TestBadPeers runs all network checks against bad peers, with and without TLS.
func TestBadPeers(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const short = 200 * time.Millisecond
	for _, peer := range badPeers {
		p := listen(t, peer.handle)
		for _, d := range []Definition{
			{GRPC: p.address}, {GRPC: p.address, GRPCUseTLS: true},
			{H2PING: p.address}, {H2PING: p.address, H2PingUseTLS: true},
			{TCP: p.address, TCPUseTLS: true}, {HTTP: "https://" + p.address},
		} {
			d.OutputMaxSize = 200
			began := time.Now()
			status, output := probe(t, d, nil, short)
			if took := time.Since(began); status != health.Critical || len(output) > 300 || took > plenty {
				t.Errorf("%s, %s (TLS %v): got %s after %s, %q", peer.about, d.Kind(), d.GRPCUseTLS || d.H2PingUseTLS || d.TCPUseTLS, status, took, output)
			}
		}
	}
}

func TestUDP(t *testing.T) {
	open := func(serve func(conn net.PacketConn, from net.Addr)) string {
		conn, err := net.ListenPacket("udp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		go func() {
			for {
				_, from, err := conn.ReadFrom(make([]byte, 100))
				if err != nil {
					return
				}
				serve(conn, from)
			}
		}()
		return conn.LocalAddr().String()
	}
	asked := make(chan struct{}, 1)
	chatty := open(func(c net.PacketConn, from net.Addr) { c.WriteTo([]byte("hello"), from) })
	large := open(func(c net.PacketConn, from net.Addr) { c.WriteTo(make([]byte, 9000), from) })
	silent := open(func(net.PacketConn, net.Addr) { asked <- struct{}{} })

	const wait = 200 * time.Millisecond
	for _, c := range []struct {
		about, address string
		full           bool // the run lasts until its timeout
		status         health.Status
		part           string
	}{
		{"a reply", chatty, false, "passing", "UDP connect " + chatty + ": Success"},
		{"a large reply", large, false, "passing", "Success"},
		{"silence", silent, true, "passing", "UDP connect " + silent + ": Success"},
		{"nobody there", "127.0.0.1:1", false, "critical", "connection refused"},
		{"no port", "127.0.0.1", false, "critical", "missing port in address"},
	} {
		limit := plenty
		if c.full {
			limit = wait
		}
		began := time.Now()
		status, output := probe(t, Definition{UDP: c.address}, nil, limit)
		expectRun(t, c.about, status, output, c.status, c.part)
		if took := time.Since(began); c.full && took < wait {
			t.Errorf("%s: took %s, want %s", c.about, took, wait)
		}
	}
	select {
	case <-asked:
	case <-time.After(plenty):
		t.Error("the silent peer was not asked")
	}
}

func listenTCP(t testing.TB) net.Listener {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return listener
}

// serveGRPC starts a gRPC server. It has the health service only if state is not
// nil.
func serveGRPC(t testing.TB, listener net.Listener, state *healthserver.Server, options ...grpc.ServerOption) (address string) {
	server := grpc.NewServer(options...)
	if state != nil {
		grpc_health_v1.RegisterHealthServer(server, state)
	}
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	return listener.Addr().String()
}

func TestGRPC(t *testing.T) {
	authority := httptest.NewUnstartedServer(nil)
	authority.StartTLS()
	defer authority.Close()
	trusted := x509.NewCertPool()
	trusted.AddCert(authority.Certificate())
	base := &tls.Config{RootCAs: trusted}

	state := healthserver.NewServer()
	state.SetServingStatus("up", grpc_health_v1.HealthCheckResponse_SERVING)
	state.SetServingStatus("down", grpc_health_v1.HealthCheckResponse_NOT_SERVING)
	plain := serveGRPC(t, listenTCP(t), state)
	secure := serveGRPC(t, listenTCP(t), state, grpc.Creds(credentials.NewServerTLSFromCert(&authority.TLS.Certificates[0])))
	// This TLS server does not negotiate a protocol through ALPN, like many older servers.
	mute := serveGRPC(t, tls.NewListener(listenTCP(t), &tls.Config{Certificates: authority.TLS.Certificates}), state)
	healthless := serveGRPC(t, listenTCP(t), nil)
	for _, c := range []struct {
		about  string
		check  Definition
		base   *tls.Config
		status health.Status
		part   string
	}{
		{"the whole server", Definition{GRPC: plain}, nil, "passing", "gRPC check " + plain + ": success"},
		{"a service", Definition{GRPC: plain + "/up"}, nil, "passing", "gRPC check " + plain + "/up: success"},
		{"a service that is down", Definition{GRPC: plain + "/down"}, nil, "critical", "serving status: NOT_SERVING"},
		{"an unknown service", Definition{GRPC: plain + "/other"}, nil, "critical", "unknown service"},
		{"a server without health", Definition{GRPC: healthless}, nil, "critical", "Unimplemented"},
		{"nobody there", Definition{GRPC: "127.0.0.1:1"}, nil, "critical", "connection refused"},
		{"no port", Definition{GRPC: "127.0.0.1"}, nil, "critical", "missing port in address"},
		{"TLS of an unknown authority", Definition{GRPC: secure, GRPCUseTLS: true}, nil, "critical", "certificate signed by unknown authority"},
		{"TLS that is not verified", Definition{GRPC: secure, GRPCUseTLS: true, TLSSkipVerify: true}, nil, "passing", "success"},
		{"TLS of the agent's authority", Definition{GRPC: secure + "/up", GRPCUseTLS: true}, base, "passing", "success"},
		{"TLS under another name", Definition{GRPC: secure, GRPCUseTLS: true, TLSServerName: "example.com"}, base, "passing", "success"},
		{"TLS under a wrong name", Definition{GRPC: secure, GRPCUseTLS: true, TLSServerName: "other.test"}, base, "critical", "not other.test"},
		{"TLS where there is none", Definition{GRPC: plain, GRPCUseTLS: true}, base, "critical", "first record does not look like a TLS handshake"},
		{"no TLS where there is", Definition{GRPC: secure}, nil, "critical", "Unavailable"},
		{"TLS without ALPN", Definition{GRPC: mute + "/up", GRPCUseTLS: true, TLSServerName: "example.com"}, base, "passing", "success"},
		{"TLS without ALPN, not verified", Definition{GRPC: mute, GRPCUseTLS: true, TLSSkipVerify: true}, nil, "passing", "success"},
		{"TLS without ALPN of an unknown authority", Definition{GRPC: mute, GRPCUseTLS: true}, nil, "critical", "certificate signed by unknown authority"},
		{"TLS without ALPN under a wrong name", Definition{GRPC: mute, GRPCUseTLS: true, TLSServerName: "other.test"}, base, "critical", "not other.test"},
	} {
		status, output := probe(t, c.check, c.base, plenty)
		expectRun(t, c.about, status, output, c.status, c.part)
	}
}

// serveH2 starts an HTTP/2 server without TLS.
func serveH2(t testing.TB) string {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func TestH2Ping(t *testing.T) {
	secure := httptest.NewUnstartedServer(http.NotFoundHandler())
	secure.EnableHTTP2 = true
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	defer secure.Close()
	old := serveTLS()
	defer old.Close()
	trusted := x509.NewCertPool()
	trusted.AddCert(secure.Certificate())
	base := &tls.Config{RootCAs: trusted}
	mute := listen(t, func(c net.Conn) {
		tls.Server(c, &tls.Config{Certificates: secure.TLS.Certificates}).Handshake()
		c.Close()
	})
	open := serveGRPC(t, tls.NewListener(listenTCP(t), &tls.Config{Certificates: secure.TLS.Certificates}), nil)
	plain, overTLS, oldTLS := serveH2(t), secure.Listener.Addr().String(), old.Listener.Addr().String()
	for _, c := range []struct {
		about  string
		check  Definition
		base   *tls.Config
		status health.Status
		part   string
	}{
		{"plain", Definition{H2PING: plain}, nil, "passing", "HTTP2 ping was successful"},
		{"over TLS", Definition{H2PING: overTLS, H2PingUseTLS: true}, base, "passing", "HTTP2 ping was successful"},
		{"not verified", Definition{H2PING: overTLS, H2PingUseTLS: true, TLSSkipVerify: true}, nil, "passing", "HTTP2 ping was successful"},
		{"an unknown authority", Definition{H2PING: overTLS, H2PingUseTLS: true}, nil, "critical", "Failed to dial to " + overTLS + ": tls: failed to verify"},
		{"a wrong name", Definition{H2PING: overTLS, H2PingUseTLS: true, TLSServerName: "other.test"}, base, "critical", "not other.test"},
		{"a server of HTTP/1 alone", Definition{H2PING: oldTLS, H2PingUseTLS: true, TLSSkipVerify: true}, nil, "critical", "no application protocol"},
		{"a server that says nothing of protocols", Definition{H2PING: mute.address, H2PingUseTLS: true, TLSSkipVerify: true}, nil, "critical",
			`HTTP2 ping failed: the peer negotiated "" over TLS, not "h2"`},
		{"a server of HTTP/2 that says nothing of protocols", Definition{H2PING: open, H2PingUseTLS: true}, base, "passing", "HTTP2 ping was successful"},
		{"nobody there", Definition{H2PING: "127.0.0.1:1"}, nil, "critical", "Failed to dial to 127.0.0.1:1: "},
	} {
		status, output := probe(t, c.check, c.base, plenty)
		expectRun(t, c.about, status, output, c.status, c.part)
	}
}

// FuzzPing sends malformed responses to an HTTP/2 ping.
func FuzzPing(f *testing.F) {
	settings, ack := "\x00\x00\x00\x04\x00\x00\x00\x00\x00", "\x00\x00\x08\x06\x01\x00\x00\x00\x00"
	f.Add([]byte(settings + ack + "muster?!"))
	f.Add([]byte(settings + "\x00\x00\x08\x06\x00\x00\x00\x00\x00surprise"))
	f.Add([]byte(settings + "\x00\x00\x08\x07\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x02"))
	f.Add([]byte("HTTP/1.1 400 Bad Request\r\n\r\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		err := ping(struct {
			io.Reader
			io.Writer
		}{bytes.NewReader(text), io.Discard})
		if answered := bytes.Contains(text, []byte("muster?!")); err == nil && !answered {
			t.Errorf("%q answers a ping", text)
		}
	})
}

// TestAgentTLS checks that the TLS settings of a check override those of the agent.
func TestAgentTLS(t *testing.T) {
	base := &tls.Config{ServerName: "agent.test", RootCAs: x509.NewCertPool()}
	got := tlsConfig(&Definition{}, base)
	if got == base || got.ServerName != "agent.test" || got.RootCAs != base.RootCAs || got.InsecureSkipVerify {
		t.Errorf("a check without settings has %+v", got)
	}
	got = tlsConfig(&Definition{TLSServerName: "mine.test", TLSSkipVerify: true}, base)
	if got.ServerName != "mine.test" || !got.InsecureSkipVerify || base.ServerName != "agent.test" || base.InsecureSkipVerify {
		t.Errorf("a check with settings has %+v", got)
	}
}

// fakeSystemctl writes a program that prints the properties of a unit as systemctl
// does. The last argument is the name of the unit.
func fakeSystemctl(t *testing.T, units map[string]string) (program string) {
	t.Helper()
	program = filepath.Join(t.TempDir(), "systemctl")
	script := "#!/bin/sh\nfor name; do :; done\ncase $name in\n"
	for name, properties := range units {
		script += name + ") printf '%s\\n' " + properties + ";;\n"
	}
	script += "hang) sleep 60;;\n*) echo no bus >&2; exit 3;;\nesac\n"
	exectest.WriteFile(t, program, script, 0o700)
	return program
}

func TestOSService(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	program := fakeSystemctl(t, map[string]string{
		"good": "LoadState=loaded ActiveState=active SubState=running NRestarts=0", "--odd": "LoadState=loaded ActiveState=active SubState=exited",
		"dead": "LoadState=loaded ActiveState=inactive SubState=dead", "mute": "",
	})
	for _, c := range []struct {
		name   string
		status health.Status
		part   string
	}{
		{"good", "passing", `Service "good" is healthy`},
		{"--odd", "passing", `Service "--odd" is healthy`},
		{"dead", "critical", `Service "dead" is inactive (dead)`},
		{"mute", "critical", `Service "mute" has an unknown state`},
		{"other", "critical", "systemctl exited with code 3: no bus"},
		{"worker@", "critical", `Service "worker@" is a template: name one of its instances, as in worker@1`},
		{"worker@.service", "critical", `is a template`},
		{"web-*", "critical", `Service "web-*" is a pattern`},
	} {
		status, output := run(t, &serviceChecker{name: c.name, program: program, limit: 4096}, plenty)
		expectRun(t, c.name, status, output, c.status, c.part)
	}
	status, output := run(t, &serviceChecker{name: "hang", program: program, timeout: time.Second, limit: 4096}, enough)
	expectRun(t, "hang", status, output, "critical", "Timed out (1s) running check")
	status, output = run(t, &serviceChecker{name: "x", program: program + "-not", limit: 4096}, plenty)
	expectRun(t, "no systemctl", status, output, "critical", "no such file")

	if _, err := os.Stat(systemdRunDir); err != nil {
		err := Available(OSService)
		if err == nil || !strings.Contains(err.Error(), "need systemd, which is not running on this host") {
			t.Errorf("without systemd: %v", err)
		}
		if _, err := startCheck(Definition{OSService: "x", Interval: time.Second}, Options{Logger: slog.New(slog.DiscardHandler)}); err == nil {
			t.Error("a check of a service was started without systemd")
		}
	}
}

// TestUnitStates covers the states of systemd units.
func TestUnitStates(t *testing.T) {
	for _, c := range []struct {
		load, active, sub, restarts string
		status                      health.Status
		part                        string
	}{
		{"loaded", "active", "running", "0", "passing", "is healthy"},
		{"loaded", "active", "running", "7", "passing", "is healthy"},
		{"loaded", "active", "exited", "", "passing", "is healthy"}, // a job that has done its work
		{"loaded", "active", "listening", "", "passing", "is healthy"},
		{"merged", "active", "running", "0", "passing", "is healthy"}, // asked for by an alias
		{"not-found", "active", "running", "0", "passing", "is healthy"},
		{"masked", "active", "running", "0", "passing", "is healthy"},
		{"loaded", "reloading", "reload", "0", "passing", "is healthy"},
		{"loaded", "reloading", "reload-notify", "2", "passing", "is healthy"},
		{"loaded", "refreshing", "refresh", "0", "passing", "is healthy"},
		{"loaded", "activating", "start-pre", "0", "warning", "is activating (start-pre)"},
		{"loaded", "activating", "start", "", "warning", "is activating (start)"},
		{"loaded", "activating", "auto-restart", "0", "critical", "systemd will restart it"},
		{"loaded", "activating", "auto-restart", "", "critical", "is activating (auto-restart): it exited"},
		{"loaded", "activating", "auto-restart-queued", "4", "critical", "systemd has restarted it 4 times"},
		{"loaded", "activating", "start", "3", "critical", "systemd has restarted it 3 times"},
		{"loaded", "deactivating", "stop-sigterm", "0", "critical", "is deactivating (stop-sigterm)"},
		{"loaded", "failed", "failed", "5", "critical", "is failed (failed)"},
		{"loaded", "inactive", "dead", "0", "critical", "is inactive (dead)"},
		{"loaded", "maintenance", "cleaning", "0", "critical", "is maintenance (cleaning)"},
		{"masked", "inactive", "dead", "0", "critical", "is inactive (dead): it is masked"},
		{"not-found", "inactive", "dead", "0", "critical", "does not exist"},
		{"bad-setting", "inactive", "dead", "", "critical", "cannot load its unit file (bad-setting)"},
		{"error", "failed", "failed", "", "critical", "cannot load its unit file (error)"},
		{"loaded", "sleeping", "deep", "0", "warning", "is sleeping (deep)"}, // an unknown state
		{"", "", "", "", "critical", "has an unknown state"},
	} {
		unit := map[string]string{"LoadState": c.load, "ActiveState": c.active, "SubState": c.sub, "NRestarts": c.restarts}
		if status, text := unitHealth(unit); status != c.status || !strings.Contains(text, c.part) {
			t.Errorf("%v: got %s, %q, want %s, %q", unit, status, text, c.status, c.part)
		}
	}
}
