package security_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/agent/process/datadir"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/agent/transport/rpc/rpctest"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/testenv"
)

// issuing configures a server for auto_encrypt, without verify_server_hostname.
func issuing(t *testing.T, ca *certstest.Pair) agenttest.Option {
	own := ca.Issue(t, "server.dc1.consul")
	return agenttest.HCL(fmt.Sprintf(`auto_encrypt { allow_tls = true }
		tls { defaults { ca_file = %q, cert_file = %q, key_file = %q, verify_incoming = true, verify_outgoing = true } }`, ca.Cert, own.Cert, own.Key))
}

// requesting is the configuration of a client agent that obtains its certificate from server.
func requesting(ca *certstest.Pair, server *agenttest.Agent, san string) string {
	return fmt.Sprintf("auto_encrypt { tls = true, dns_san = [%q] }, tls { defaults { ca_file = %q } }, retry_join = [%q]\n", san, ca.Cert, server.GossipAddr())
}

// generatedRoot saves a server's auto_encrypt root in a file, once it exists.
func generatedRoot(t *testing.T, server *agenttest.Agent) *certstest.Pair {
	root := &certstest.Pair{Cert: filepath.Join(t.TempDir(), "root.pem")}
	agenttest.Eventually(t, "the CA exists", func() error {
		got := integration.Do(t, "GET", server.URL("/v1/connect/ca/roots?pem=true"), "")
		if got.Code != 200 || got.Header.Get("Content-Type") != "application/pem-certificate-chain" {
			return fmt.Errorf("got %v", got)
		}
		return os.WriteFile(root.Cert, []byte(got.Body), 0o600)
	})
	return root
}

func TestAutoEncrypt(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const (
		management = "11111111-0000-4000-8000-000000000001"
		token      = "11111111-0000-4000-8000-000000000002"
		acls       = `acl { enabled = true, default_policy = "deny", tokens { agent = "` + token + `" } }` + "\n"
	)
	ca, dir, log, ports := certstest.NewAuthority(t, "ca"), t.TempDir(), new(agenttest.Buffer), agenttest.Ports(t, 2)
	server := agenttest.StartCluster(t, 1, 0, issuing(t, ca), agenttest.Token(management), agenttest.HCL(acls), agenttest.HCL(fmt.Sprintf(
		`acl { tokens { initial_management = %q, agent = %[1]q, initial_agents { host1 = %q } } }`, management, token))).Servers[0]
	root := generatedRoot(t, server)
	agenttest.Eventually(t, "the CA has years left", func() error {
		_, metrics, err := server.Do(t.Context(), "GET", "/v1/agent/metrics?format=prometheus", nil)
		_, value, _ := strings.Cut(metrics, "\nmuster_auto_encrypt_ca_expiry")
		_, value, _ = strings.Cut(value, " ")
		var seconds float64
		_, _ = fmt.Sscan(value, &seconds) // zero if the gauge is absent
		return integration.Check(seconds > 2*365*86400, "got %v, %v", seconds, err)
	})

	disabled, _ := secured(t, ca, t.Output())
	for reason, hcl := range map[string]string{
		"lacks permission 'node:write'": requesting(ca, server, "a.example") + `node_name = "other"`,
		"server.dc2.consul":             requesting(ca, server, "server.dc2.consul") + `node_name = "greedy"`,
		"not signed by a trusted CA":    requesting(root, server, "a.example") + `node_name = "wary"`,
		"auto_encrypt.allow_tls":        requesting(ca, disabled, "a.example"),
	} {
		log := new(agenttest.Buffer)
		url, stop := integration.RunClient(t, integration.ClientOptions(t, t.TempDir(), log, acls+hcl))
		integration.AwaitLog(t, log, reason)
		if response, err := http.Get(url); err == nil {
			_ = response.Body.Close()
			t.Errorf("%s: HTTP is open without a certificate", reason)
		}
		stop()
	}

	hcl := acls + requesting(ca, server, "a.example") + fmt.Sprintf("ports { https = %d }", ports[0])
	https := &http.Transport{TLSClientConfig: integration.ClientTLS(t, root, nil), DisableKeepAlives: true}
	https.TLSClientConfig.ServerName = "a.example"
	awaitHTTPS := func(path string) {
		t.Helper()
		agenttest.Eventually(t, "the client serves "+path, func() error {
			response, err := (&http.Client{Transport: https}).Get(fmt.Sprintf("https://127.0.0.1:%d%s", ports[0], path))
			if err != nil {
				return err
			}
			if _ = response.Body.Close(); response.StatusCode != 200 {
				return errors.New(response.Status)
			}
			return nil
		})
	}
	restart := func() (stop func()) {
		o := integration.ClientOptions(t, dir, log, hcl)
		o.Hooks.GossipAddr = netip.AddrPortFrom(o.Hooks.GossipAddr.Addr(), uint16(ports[1]))
		_, stop = integration.RunClient(t, o)
		return stop
	}
	stop := restart()
	awaitHTTPS("/v1/agent/connect/ca/roots")

	// Restart both agents, the client agent first. Its certificate and the server's CA must both
	// survive the restart.
	if err := server.Stop(); err != nil {
		t.Fatal(err)
	}
	stop()
	restart()
	awaitHTTPS("/")
	server.Rerun()
	awaitHTTPS("/v1/connect/ca/roots")
	if !integration.ClientTLS(t, generatedRoot(t, server), nil).RootCAs.Equal(https.TLSClientConfig.RootCAs) {
		t.Error("the restart replaced the CA")
	}
}

// The servers use neither ACLs nor verify_server_hostname, so only the issuer distinguishes an
// auto_encrypt certificate from a server's certificate.
func TestAutoEncryptGrantsOnlyAClientIdentity(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	ca, dir, log := certstest.NewAuthority(t, "ca"), t.TempDir(), new(agenttest.Buffer)
	server := agenttest.Start(t, issuing(t, ca))
	root := generatedRoot(t, server)
	const name = "server.dc2.example" // a server's name in a datacenter with another domain
	integration.RunClient(t, integration.ClientOptions(t, dir, log, requesting(ca, server, name)))
	integration.AwaitLog(t, log, "Obtained an auto_encrypt certificate")
	file := filepath.Join(dir, datadir.CertificateFile)
	issued := integration.ClientTLS(t, ca, &certstest.Pair{Cert: file, Key: file})

	t.Run("protocols", func(t *testing.T) {
		signing, oldSigning := integration.ClientTLS(t, ca, nil), integration.ClientTLS(t, ca, nil)
		signing.NextProtos = []string{"muster-sign"}
		oldSigning.NextProtos, oldSigning.MaxVersion = []string{"http/1.1", "muster-sign"}, tls.VersionTLS12
		for _, c := range []struct {
			name   string
			config *tls.Config
			want   string
		}{
			{"server certificate", integration.ClientTLS(t, ca, ca.Issue(t, "any")), "[1 2 4]"},
			{"issued certificate", issued, "[2]"},
			{"signing connection", signing, "[5]"},
			{"signing connection with TLS 1.2", oldSigning, "[5]"},
			{"no certificate", integration.ClientTLS(t, ca, nil), "[]"},
			{"plaintext", nil, "[]"},
		} {
			var accepted []byte
			for protocol := byte(1); protocol <= 5; protocol++ {
				d := rpctest.Dialer("", server.ServerAddr(), c.config)
				if conn, err := d.Dial(t.Context(), protocol, server.NodeID(), time.Minute); err == nil {
					accepted = append(accepted, protocol)
					_ = conn.Close()
				}
			}
			if fmt.Sprint(accepted) != c.want {
				t.Errorf("%s: the server accepts the protocols %v, want %s", c.name, accepted, c.want)
			}
		}
	})

	t.Run("calls of servers", func(t *testing.T) {
		client := rpctest.Client(rpctest.Dialer("x", server.ServerAddr(), issued))
		defer client.Close()
		command, err := state.Encode(&state.CreateCA{}, 1, mvcc.Origin{})
		if err != nil {
			t.Fatal(err)
		}
		agenttest.Eventually(t, "both calls are denied", func() error {
			download := client.Query(t.Context(), server.NodeID(), &rpc.QueryRequest{Query: []byte{method.State.Number}}, func(rpc.Reply) error { return nil })
			_, create := client.Apply(t.Context(), server.NodeID(), &rpc.ApplyRequest{Command: command, Forwarded: true})
			if mvcc.CodeOf(download) != mvcc.Denied || mvcc.CodeOf(create) != mvcc.Denied {
				return fmt.Errorf("got %v and %v", download, create)
			}
			return nil
		})
	})

	t.Run("generated root in ca_file", func(t *testing.T) {
		own := ca.Issue(t, "server.dc1.consul")
		pair, _ := issued.GetClientCertificate(nil)
		impostor := &tls.Config{Certificates: []tls.Certificate{*pair}}
		for _, serverName := range []string{"", name} {
			s := certs.Settings{CAFile: root.Cert, CertFile: own.Cert, KeyFile: own.Key, VerifyIncoming: true, VerifyOutgoing: true, ServerName: serverName}
			store, err := certs.Open(certs.Config{Internal: s, Etcd: s, ZooKeeper: s}, slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			for role, err := range map[string]error{
				"server":           handshakeErrors(t, store.Outgoing(), impostor),
				"etcd client":      handshakeErrors(t, issued, store.Etcd()),
				"ZooKeeper client": handshakeErrors(t, issued, store.ZooKeeper()),
			} {
				if err == nil || !strings.Contains(err.Error(), "identifies only a client agent") {
					t.Errorf("as %s, with the server name %q: %v", role, serverName, err)
				}
			}
		}
	})
}

// handshakeErrors returns the errors of both sides of a TLS handshake.
func handshakeErrors(t *testing.T, client, server *tls.Config) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	served := make(chan error, 1)
	go func() {
		conn, err := l.Accept()
		if err == nil {
			defer conn.Close()
			err = tls.Server(conn, server).Handshake()
		}
		served <- err
	}()
	conn, err := tls.Dial("tcp", l.Addr().String(), client)
	if err == nil {
		defer conn.Close()
	}
	return errors.Join(err, <-served)
}
