package kv_test

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/internal/testenv"
)

// gatewayPut writes the etcd key "a" on a new connection, with TLS unless secure is nil.
func gatewayPut(a *agenttest.Agent, secure *tls.Config, secret string) error {
	scheme := "http://"
	if secure != nil {
		scheme = "https://"
	}
	request, err := http.NewRequest(http.MethodPost, scheme+a.EtcdAddr()+"/v3/kv/put", strings.NewReader(`{"key":"YQ=="}`))
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", secret)
	response, err := (&http.Transport{DialContext: a.Dial, TLSClientConfig: secure, DisableKeepAlives: true, ForceAttemptHTTP2: true}).RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if body, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", response.Status, body)
	}
	return nil
}

// ruok sends ZooKeeper's liveness check on a connection that was just dialed.
func ruok(conn net.Conn, err error) error {
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	io.WriteString(conn, "ruok")
	if got, err := io.ReadAll(conn); string(got) != "imok" {
		return fmt.Errorf("got %q, error %v", got, err)
	}
	return nil
}

func TestProtocolCredentials(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const root, accessor, secret = "11111111-2222-4333-8444-000000000001", "11111111-2222-4333-8444-000000000002", "11111111-2222-4333-8444-000000000003"
	ca := certstest.NewAuthority(t, "ca")
	own := ca.Issue(t, "server")
	c := agenttest.StartCluster(t, 1, 1, agenttest.Etcd(), agenttest.ZooKeeper(), agenttest.Token(root), agenttest.HCL(fmt.Sprintf(`
		acl { enabled = true default_policy = "deny" tokens { initial_management = %q default = %[1]q } }
		etcd { certificate_tokens { mapped = %q dangling = %q } }
		tls {
			defaults { ca_file = %q cert_file = %q key_file = %q }
			etcd { enabled = true verify_incoming = true }
			zookeeper { enabled = true }
		}`, root, accessor, secret, ca.Cert, own.Cert, own.Key)))
	server, relay := c.Servers[0], c.Clients[0]
	server.Put(t, "/v1/acl/policy", `{"Name": "a", "Rules": "etcd_key \"a\" { policy = \"write\" }"}`)
	server.Put(t, "/v1/acl/token", fmt.Sprintf(`{"AccessorID": %q, "SecretID": %q, "Policies": [{"Name": "a"}]}`, accessor, secret))

	as := func(name string) *tls.Config {
		pair := ca.Issue(t, name)
		cert, certErr := tls.LoadX509KeyPair(pair.Cert, pair.Key)
		pem, caErr := os.ReadFile(ca.Cert)
		if err := cmp.Or(certErr, caErr); err != nil {
			t.Fatal(err)
		}
		config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{cert}}
		config.RootCAs.AppendCertsFromPEM(pem)
		return config
	}
	expect := func(name, secret, want string) {
		t.Helper()
		if err := gatewayPut(relay, as(name), secret); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("certificate %q, secret %q: got %v, want %q", name, secret, err, want)
		}
	}
	expect("mapped", "", "")
	expect("mapped", "wrong", "invalid auth token")
	expect("other", root, "")
	expect("other", "", "permission denied") // acl.tokens.default does not apply
	if gatewayPut(relay, nil, root) == nil || gatewayPut(relay, &tls.Config{RootCAs: as("other").RootCAs}, root) == nil {
		t.Error("a client without a certificate was served")
	}

	ca.Issue(t, "renewed").Replace(t, own)
	integration.Reload(t, server, fmt.Sprintf(`acl { tokens { etcd = %q } }`, secret))
	expect("other", "", "")
	expect("dangling", "", "permission denied")
	renewed := as("other")
	renewed.ServerName = "renewed"
	if err := cmp.Or(ruok(tls.Dial("tcp", relay.ZooKeeperAddr(), renewed)), gatewayPut(relay, renewed, "")); err != nil {
		t.Errorf("after the certificate was replaced: %v", err)
	}

	var explained struct{ Allowed bool }
	if err := relay.GetJSON(t.Context(), "/v1/acl/explain?resource=znode&name=/a&access=write", &explained); err != nil || !explained.Allowed {
		t.Errorf("the management token may not write znodes; error: %v", err)
	}
}

func TestProtocolConnectionLimit(t *testing.T) {
	t.Parallel()
	a := agenttest.Start(t, agenttest.ZooKeeper())
	integration.Reload(t, a, `limits { zookeeper_max_conns_per_client = 1 }`)
	next := func() error { return ruok(net.Dial("tcp", a.ZooKeeperAddr())) }
	first, err := net.Dial("tcp", a.ZooKeeperAddr())
	if next() == nil {
		t.Error("a second connection was served")
	}
	if err := ruok(first, err); err != nil {
		t.Fatal(err)
	}
	agenttest.Eventually(t, "the first connection is released", next)
	agenttest.Eventually(t, "only ZooKeeper has metrics", func() error {
		_, body, err := a.Do(t.Context(), http.MethodGet, "/v1/agent/metrics?format=prometheus", nil)
		for name, want := range map[string]bool{"zookeeper_rejected_connections_total": true, "zookeeper_quota_bytes": true, "etcd": false} {
			if strings.Contains(body, "\nmuster_"+name) != want {
				return fmt.Errorf("want presence of %s = %t; error: %v", name, want, err)
			}
		}
		return nil
	})
}

// This test runs in real time, because a client agent's etcd relay copies data between real TCP
// sockets.
func TestProtocolRelayFailover(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := agenttest.StartCluster(t, 3, 1, agenttest.Etcd())
	put := func() error { return gatewayPut(c.Clients[0], nil, "") }
	c.Eventually("a write through the relay", put)
	for _, s := range c.Servers { // one of them is the relay's first choice
		if err := s.Stop(); err != nil {
			t.Fatal(err)
		}
		c.Eventually("a write without "+s.Name, put)
		s.Renew()
	}
}

// With a gossip key, a relayed connection reaches the server at its encrypted server port.
func TestProtocolRelayUsesTheServerPort(t *testing.T) {
	t.Parallel()
	c := agenttest.StartCluster(t, 1, 1, agenttest.Etcd(), agenttest.ZooKeeper(), agenttest.HCL(`encrypt = "cg8StVXbQJ0gPvMd9o7yrg=="`))
	c.Eventually("an etcd write through the relay", func() error { return gatewayPut(c.Clients[0], nil, "") })
	conn, err := net.Dial("tcp", c.Clients[0].ZooKeeperAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprint(conn, "conf")
	_ = conn.(*net.TCPConn).CloseWrite()
	_, port, _ := net.SplitHostPort(c.Servers[0].ZooKeeperAddr())
	if got, _ := io.ReadAll(conn); !strings.HasPrefix(string(got), "clientPort=") || strings.Contains(string(got), "clientPort="+port+"\n") {
		t.Errorf("got %q, want a port other than %s", got, port)
	}
}

func TestProtocolRestoreAndOutage(t *testing.T) { agenttest.Virtual(t, testProtocolRestoreAndOutage) }

func testProtocolRestoreAndOutage(t *testing.T) {
	c := agenttest.StartCluster(t, 3, 0, agenttest.Etcd())
	client := c.StartClients("client", 1, agenttest.HCL(`ports { etcd = -1 }`))[0]
	c.Eventually("the client agent reaches a server", func() error { return client.GetJSON(t.Context(), "/v1/catalog/nodes", new([]struct{})) })
	put := func() error { return gatewayPut(c.Servers[0], nil, "") }
	expect := func(method, path, body string, want int) string {
		t.Helper()
		status, got, err := client.Do(t.Context(), method, path, strings.NewReader(body))
		if status != want {
			t.Fatalf("%s %s: got %d %.200q, want %d; error: %v", method, path, status, got, want, err)
		}
		return got
	}
	before := expect("GET", "/v1/snapshot", "", 200)
	c.Eventually("an etcd write", put)
	after := expect("GET", "/v1/snapshot", "", 200)
	for _, query := range []string{"", "?discard-stores=false", "?discard-stores=no"} {
		if _, got, err := client.Do(t.Context(), "PUT", "/v1/snapshot"+query, strings.NewReader(before)); !strings.Contains(got, "discard-stores") {
			t.Fatalf("restore%s of a snapshot without etcd data: %q, %v", query, got, err)
		}
	}
	expect("PUT", "/v1/snapshot?discard-stores", before, 200)
	expect("PUT", "/v1/snapshot", before, 200) // nothing is left to erase
	expect("PUT", "/v1/snapshot", after, 200)
	expect("PUT", "/v1/snapshot", before, 500) // the key is back

	// After a full outage, gossip does not know the version of the server that stays down.
	for _, a := range c.Agents() {
		if err := a.Stop(); err != nil {
			t.Fatal(err)
		}
	}
	c.Servers[0].JoinVia(c.Servers[1])
	c.Servers[0].Rerun()
	c.Servers[1].Rerun()
	c.Eventually("a write with two of three servers", put)
}
