package rpc

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/internal/testenv"
)

// A dialer that verifies servers gets StatusNoTLS from a server without a certificate. It gets the same
// from a server of the first release, which mistakes the TLS handshake for a hello in an unknown
// format.
func TestServersWithoutTLS(t *testing.T) {
	old, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	go func() {
		conn, err := old.Accept()
		if err != nil {
			return
		}
		_, _ = conn.Read(make([]byte, 2048))
		_, _ = conn.Write(appendIdentity([]byte{byte(StatusUnknownFormat)}, blue, "a"))
		_ = conn.Close()
	}()
	for name, address := range map[string]string{"now": serve(t, blue).cfg.Listener.Addr().String(), "the first release": old.Addr().String()} {
		d := completeDialer(Dialer{
			ID: "b", Cluster: FixedCluster(blue), Servers: resolver(func(string) (string, error) { return address, nil }),
			Certs: outgoing(func() *tls.Config { return &tls.Config{ServerName: "a", RootCAs: x509.NewCertPool()} }),
		})
		_, err := d.Dial(t.Context(), ProtocolRaft, "a", 0)
		if !errors.Is(err, &HandshakeError{Status: StatusNoTLS}) || !strings.Contains(err.Error(), "the server has no TLS certificate (cert_file)") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// An agent without TLS logs a warning when it calls a server that requires TLS, but does not repeat
// the warning for each attempt.
func TestCallsWithoutTLSAreTold(t *testing.T) {
	n := start(t, handler{}, func(m *MuxConfig, _ *ServerConfig) {
		m.Settings = settings(func() Security { return Security{Config: &tls.Config{}, Only: true} })
	})
	log := &lockedLog{}
	c := client(t, n, func(c *ClientConfig) {
		c.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	})
	deadline := time.Now().Add(limit)
	for !strings.Contains(log.String(), "level=DEBUG") { // until it has tried again
		if _, err := c.Apply(t.Context(), "a", &ApplyRequest{Command: []byte("x")}); !errors.Is(err, &HandshakeError{Status: StatusTLSOnly}) || time.Now().After(deadline) {
			t.Fatalf("%v, and the log has %s", err, log)
		}
	}
	if text := log.String(); strings.Count(text, "level=WARN") != 1 || !strings.Contains(text, PhraseTLS) {
		t.Errorf("the log has %s", text)
	}
}

// Stricter settings close the open connections that they reject. An agent that satisfies
// them reconnects, and no call ends with an unknown outcome.
func TestStricterSettingsApplyToOpenConnections(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	ca, other := certstest.NewAuthority(t, "ca"), certstest.NewAuthority(t, "other")
	own := ca.Issue(t, "agent")
	open := func(trusted *certstest.Pair, verify bool, serverName string) *certs.Store {
		s, err := certs.Open(certs.Config{Internal: certs.Settings{
			CAFile: trusted.Cert, CertFile: own.Cert, KeyFile: own.Key, VerifyIncoming: verify, VerifyOutgoing: verify, ServerName: serverName,
		}}, nil)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	lax, strict := open(ca, false, ""), open(ca, true, "")
	var cases sync.WaitGroup // they mostly wait, so all run at once
	defer cases.Wait()
	for _, c := range []struct {
		name          string
		before, after *certs.Store
		dial          func() *tls.Config
		reconnects    bool
	}{
		{"no TLS", lax, strict, nil, false},
		{"no certificate", lax, strict, func() *tls.Config { return &tls.Config{InsecureSkipVerify: true} }, false},
		{"CA removed", strict, open(other, true, ""), strict.Outgoing, false},
		{"not a server", strict, open(ca, true, "server.dc1.consul"), strict.Outgoing, true},
	} {
		var current atomic.Pointer[certs.Store]
		current.Store(c.before)
		n := start(t, echoing, func(m *MuxConfig, _ *ServerConfig) {
			m.Settings = settings(func() Security { return SecuredBy(current.Load()) })
		})
		caller := client(t, n, func(cfg *ClientConfig) { cfg.Certs = outgoing(c.dial) })
		apply := func() error { _, err := caller.Apply(t.Context(), "a", &ApplyRequest{}); return err }
		raftConn, err := caller.cfg.Dial(t.Context(), ProtocolRaft, "a", 0)
		if err := errors.Join(err, apply()); err != nil {
			t.Fatal(err)
		}
		current.Store(c.after)
		cases.Go(func() {
			defer raftConn.Close()
			deadline := time.Now().Add(limit)
			for poll := time.Tick(20 * time.Millisecond); err == nil && (<-poll).Before(deadline); {
				err = apply()
			}
			if !Unsent(err) {
				t.Errorf("%s: a call on the old connection: %v", c.name, err)
			}
			if err := apply(); (err == nil) != c.reconnects {
				t.Errorf("%s: the next call: %v", c.name, err)
			}
			_ = raftConn.SetDeadline(deadline)
			if _, err := raftConn.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("%s: the Raft connection stays open: %v", c.name, err)
			}
		})
	}
}
