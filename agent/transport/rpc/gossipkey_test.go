package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/internal/testenv"
)

var oldKey, newKey, wrongKey = []byte("the first key..."), []byte("the second key.."), []byte("some other key..")

// privileges is a handler that responds with "server" or "client", by the caller's privileges.
var privileges = handler{
	apply: func(_ context.Context, r *ApplyRequest) ([]byte, error) {
		return []byte(map[bool]string{true: "server", false: "client"}[r.Forwarded]), nil
	},
	query: func(_ context.Context, _ *QueryRequest, send func(Reply) error) error { return send(Reply{}) },
}

// startSecured starts a server whose settings are the current value of the returned pointer.
func startSecured(t *testing.T, s Security) (*node, *atomic.Pointer[Security]) {
	current := new(atomic.Pointer[Security])
	current.Store(&s)
	return start(t, privileges, func(m *MuxConfig, server *ServerConfig) {
		m.Settings, server.PublicQuery = settings(func() Security { return *current.Load() }), []byte("status")
	}), current
}

// treatment returns how a server treats a caller: as "server", as "client" or as "stranger". It
// verifies that exactly a server may use Raft.
func treatment(t *testing.T, c *Client) string {
	t.Helper()
	result, err := c.Apply(t.Context(), "a", &ApplyRequest{Forwarded: true})
	if err != nil {
		result = []byte("stranger")
	}
	if !c.cfg.Remote {
		conn, err := c.cfg.Dial(t.Context(), ProtocolRaft, "a", 0)
		if (err == nil) != (string(result) == "server") {
			t.Errorf("a %s dials Raft: %v", result, err)
		}
		if err == nil {
			conn.Close()
		}
	}
	return string(result)
}

func TestKeyPolicyDecidesPrivileges(t *testing.T) {
	keys := [][]byte{newKey, oldKey}
	for name, c := range map[string]struct {
		policy *KeyPolicy
		key    []byte
		remote bool
		want   string
	}{
		"no keys":                             {want: "server"},
		"only the dialer has a key":           {key: newKey, want: "stranger"},
		"the primary key":                     {policy: &KeyPolicy{Keys: keys}, key: newKey, want: "server"},
		"another installed key":               {policy: &KeyPolicy{Keys: keys}, key: oldKey, want: "server"},
		"a removed key":                       {policy: &KeyPolicy{Keys: keys[:1], Removed: keys[1:]}, key: oldKey, want: "stranger"},
		"a wrong key during an upgrade":       {policy: &KeyPolicy{Keys: keys, UnprovenServers: true}, key: wrongKey, want: "stranger"},
		"no proof":                            {policy: &KeyPolicy{Keys: keys}, want: "stranger"},
		"no proof, and an old server":         {policy: &KeyPolicy{Keys: keys, UnprovenServers: true}, want: "server"},
		"no proof, and an old client":         {policy: &KeyPolicy{Keys: keys, UnprovenClients: true}, want: "client"},
		"no proof, and an old datacenter":     {policy: &KeyPolicy{Keys: keys, UnprovenDatacenters: true}, want: "stranger"},
		"another datacenter":                  {policy: &KeyPolicy{Keys: keys}, key: newKey, remote: true, want: "client"},
		"an old datacenter":                   {policy: &KeyPolicy{Keys: keys, UnprovenDatacenters: true}, remote: true, want: "client"},
		"a datacenter that ought to prove it": {policy: &KeyPolicy{Keys: keys, UnprovenServers: true, UnprovenClients: true}, remote: true, want: "stranger"},
	} {
		t.Run(name, func(t *testing.T) {
			n, _ := startSecured(t, Security{Key: c.policy})
			caller := client(t, n, func(cfg *ClientConfig) { cfg.Keys, cfg.Remote = FixedKey(c.key), c.remote })
			if got := treatment(t, caller); got != c.want {
				t.Errorf("the caller counts as a %s, want %s", got, c.want)
			}
		})
	}
}

func TestOutsiderGetsOnlyTheStatus(t *testing.T) {
	n, _ := startSecured(t, Security{Key: &KeyPolicy{Keys: [][]byte{newKey}}})
	outsider := client(t, n, func(cfg *ClientConfig) { cfg.Cluster = FixedCluster{} })
	for query, allowed := range map[string]bool{"status": true, "status and data": false, "": false} {
		if err := outsider.Query(t.Context(), "a", &QueryRequest{Query: []byte(query)}, func(Reply) error { return nil }); (err == nil) != allowed {
			t.Errorf("the query %q: %v", query, err)
		}
	}
	if _, err := outsider.Apply(t.Context(), "a", &ApplyRequest{Command: []byte("status")}); err == nil {
		t.Error("a command is accepted")
	}
	n.mux.etcd.served.Store(true)
	for _, protocol := range []byte{ProtocolRaft, ProtocolEtcd} {
		if _, err := outsider.cfg.Dial(t.Context(), protocol, "a", 0); !errors.Is(err, &HandshakeError{Status: StatusNoKey}) {
			t.Errorf("protocol %d: %v", protocol, err)
		}
	}
}

// impostor returns a Dialer for a server that has no key. That server reads the hello, and then
// calls respond.
func impostor(t *testing.T, respond func(conn net.Conn, h hello)) Dialer {
	config, err := temporaryTLS()
	if err != nil {
		t.Fatal(err)
	}
	l, err := tls.Listen("tcp", "127.0.0.1:0", config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		if conn, err := l.Accept(); err == nil {
			defer conn.Close()
			h, _ := readHello(conn)
			respond(conn, h)
		}
	}()
	return completeDialer(Dialer{Keys: FixedKey(newKey), Servers: resolver(func(string) (string, error) { return l.Addr().String(), nil })})
}

func TestProofIsValidForOneSessionAndDirection(t *testing.T) {
	n, _ := startSecured(t, Security{Key: &KeyPolicy{Keys: [][]byte{newKey}}})
	relayed := make(chan error, 1)
	reflecting := impostor(t, func(conn net.Conn, h hello) {
		upstream, err := tls.Dial("tcp", n.address(), anonymousTLS())
		if err == nil {
			defer upstream.Close()
			err = exchangeHello(upstream, h)
		}
		relayed <- err
		_, _ = conn.Write(append([]byte{byte(StatusAccepted)}, h.proof[:]...))
	})
	if _, err := reflecting.Dial(t.Context(), ProtocolRaft, "a", 0); !strings.Contains(fmt.Sprint(err), "wrong proof") {
		t.Errorf("a reflected proof: %v", err)
	}
	if err := <-relayed; !errors.Is(err, &HandshakeError{Status: StatusNoKey}) {
		t.Errorf("a relayed proof: %v", err)
	}
	silent := impostor(t, func(conn net.Conn, _ hello) { _, _ = conn.Write([]byte{byte(StatusAccepted)}) })
	if _, err := silent.Dial(t.Context(), ProtocolRaft, "a", 0); !strings.Contains(fmt.Sprint(err), "did not send its proof") {
		t.Errorf("no proof: %v", err)
	}
}

func TestKeyPolicyAppliesToOpenConnections(t *testing.T) {
	for name, c := range map[string]struct {
		key    []byte
		next   KeyPolicy
		closes bool
	}{
		"its key is installed":      {key: oldKey, next: KeyPolicy{Keys: [][]byte{newKey, oldKey}}},
		"its key was just removed":  {key: oldKey, next: KeyPolicy{Keys: [][]byte{newKey}, Removed: [][]byte{oldKey}}},
		"its key is gone":           {key: oldKey, next: KeyPolicy{Keys: [][]byte{newKey}, UnprovenServers: true}, closes: true},
		"an old server remains":     {next: KeyPolicy{Keys: [][]byte{newKey}, UnprovenServers: true}},
		"only old clients remain":   {next: KeyPolicy{Keys: [][]byte{newKey}, UnprovenClients: true}, closes: true},
		"all members prove the key": {next: KeyPolicy{Keys: [][]byte{newKey}}, closes: true},
	} {
		before, after := Security{Key: &KeyPolicy{Keys: [][]byte{oldKey}, UnprovenServers: true}}, Security{Key: &c.next}
		peer := caller{protocol: ProtocolCalls, key: c.key, admission: before.Key.admit(ProtocolCalls, c.key), isServer: true}
		if err := after.recheck(peer); (err != nil) != c.closes {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestConnectionsWithoutAValidKeyEnd(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	n, current := startSecured(t, Security{Key: &KeyPolicy{Keys: [][]byte{oldKey}}})
	member, err := client(t, n, func(cfg *ClientConfig) { cfg.Keys = FixedKey(oldKey) }).cfg.Dial(t.Context(), ProtocolRaft, "a", 0)
	if err != nil {
		t.Fatal(err)
	}
	outsider, err := dialer(n.mux, none).Dial(t.Context(), ProtocolCalls, "a", 0)
	if err != nil {
		t.Fatal(err)
	}
	// The HTTP/2 preface and empty settings keep gRPC from closing the connection by itself.
	_, _ = io.WriteString(outsider, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00")
	current.Store(&Security{Key: &KeyPolicy{Keys: [][]byte{newKey}}})
	for name, conn := range map[string]net.Conn{"a removed key": member, "an outsider": outsider} {
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(limit))
		if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the connection of %s stays open", name)
		}
	}
}

// With verify_outgoing, a server trusts a caller as a server only if it would also call it.
func TestServerPrivilegesNeedAVerifiedCertificate(t *testing.T) {
	ca := certstest.NewAuthority(t, "ca")
	open := func(own *certstest.Pair, verifyOutgoing bool, serverName string) *certs.Store {
		settings := certs.Settings{CAFile: ca.Cert, VerifyOutgoing: verifyOutgoing, ServerName: serverName}
		if own != nil {
			settings.CertFile, settings.KeyFile = own.Cert, own.Key
		}
		s, err := certs.Open(certs.Config{Internal: settings}, nil)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	own := ca.Issue(t, "agent")
	verifying := open(own, true, "")
	for name, c := range map[string]struct {
		server, dialer *certs.Store
		want           string
	}{
		"a trusted certificate":        {verifying, verifying, "server"},
		"without verify_outgoing":      {verifying, open(own, false, ""), "server"},
		"no TLS":                       {verifying, open(nil, false, ""), "client"},
		"no certificate":               {verifying, open(nil, true, ""), "client"},
		"an untrusted certificate":     {verifying, open(certstest.SelfSigned(t, "agent"), false, ""), "client"},
		"an expired certificate":       {verifying, open(ca.Issue(t, "agent", certstest.Expired), false, ""), "client"},
		"a certificate for a client":   {open(own, true, "server.dc1.consul"), verifying, "client"},
		"a server that verifies none":  {open(nil, false, ""), open(own, false, ""), "server"},
		"a server without its own one": {open(nil, true, ""), open(own, false, ""), "server"},
	} {
		t.Run(name, func(t *testing.T) {
			n, _ := startSecured(t, SecuredBy(c.server))
			caller := client(t, n, func(cfg *ClientConfig) { cfg.Certs, cfg.Offers = c.dialer, true })
			if got := treatment(t, caller); got != c.want {
				t.Errorf("the caller counts as a %s, want %s", got, c.want)
			}
		})
	}
}

func TestPeerThatBecomesAServerMustReconnect(t *testing.T) {
	if err := new(Security).recheck(caller{protocol: ProtocolCalls, admission: admittedFully}); err == nil {
		t.Error("the connection keeps a client agent's privileges")
	}
	if err := new(Security).recheck(caller{protocol: ProtocolEtcd, admission: admittedFully}); err != nil {
		t.Errorf("a relayed connection: %v", err)
	}
}

func TestTunnelToASecuredPortNeedsACredential(t *testing.T) {
	n, _ := startSecured(t, Security{Key: &KeyPolicy{Keys: [][]byte{newKey}, UnprovenClients: true}})
	n.mux.etcd.served.Store(true)
	for _, c := range []struct {
		key                      []byte
		needsCredential, refused bool
	}{{nil, false, false}, {nil, true, true}, {newKey, true, false}} {
		n.mux.Relayed(ProtocolEtcd, c.needsCredential)
		d := dialer(n.mux, blue)
		d.Keys = FixedKey(c.key)
		conn, err := d.Dial(t.Context(), ProtocolEtcd, "a", 0)
		if (err != nil) != c.refused {
			t.Errorf("%+v: %v", c, err)
		}
		if err == nil {
			conn.Close()
		}
	}
}

func TestProofWithoutTLSIsRefused(t *testing.T) {
	n, _ := startSecured(t, Security{Key: &KeyPolicy{Keys: [][]byte{newKey}, UnprovenServers: true}})
	conn, err := net.Dial("tcp", n.address())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := exchangeHello(conn, hello{protocol: ProtocolRaft, form: formKeyed, target: "a"}); !errors.Is(err, &HandshakeError{Status: StatusNoKey}) {
		t.Errorf("got %v", err)
	}
}
