package e2e

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/internal/testenv"
)

const (
	securePage     = "secure-cluster.md"        // installs the package on several hosts
	perHostPage    = "per-host-certificates.md" // does the same, and then maintains those hosts
	trialPage      = "cluster.md"               // starts the trial cluster in its first block, and removes it in its last
	recoveryPage   = "recovery.md"              // continues before that last block, from recoveryHeading on
	encryptionPage = "encryption.md"            // uses the trial cluster

	recoveryHeading = "Recovering from quorum loss"
)

// The manual's trial cluster starts with five commands and rejects unauthenticated clients.
// No request fails while its gossip key, CA and certificates are rotated.
func TestE2ESecureCluster(t *testing.T) {
	testenv.RequireLinux(t, "GNU sed and additional loopback addresses")
	testenv.Long(t)
	t.Parallel()
	blocks := readBlocks(t, pagePath(t, trialPage))
	if commands := regexp.MustCompile(`(?m)^(bin/muster|for|until) `).FindAllString(blocks[0].commands, -1); len(commands) != 5 {
		t.Errorf("the cluster needs %d commands", len(commands))
	}
	tour := newTour(t)
	t.Cleanup(func() {
		if t.Failed() {
			logs, _ := filepath.Glob(filepath.Join(tour.dir, "*.log"))
			for _, path := range logs {
				text, _ := os.ReadFile(path)
				t.Logf("%s:\n%s", path, text)
			}
		}
	})
	tour.run(t, blocks[0])
	c := &secureCluster{tour: tour}
	for i := 1; i <= 4; i++ {
		c.hosts = append(c.hosts, fmt.Sprintf("127.0.0.1%d", i))
	}
	c.hosts[3] = "127.0.0.1"
	c.refusesStrangers(t)

	old := t.TempDir()
	if err := os.CopyFS(old, os.DirFS(c.file("app-1/tls"))); err != nil {
		t.Fatal(err)
	}
	finish := c.use(t)
	last := len(blocks) - 1
	for _, b := range slices.Concat(blocks[1:2], readBlocks(t, pagePath(t, encryptionPage))) {
		tour.run(t, b)
	}
	c.expectRenewed(t)
	finish()
	if err := c.firstRead(tour.https, old+"/app-1.pem", old+"/app-1-key.pem", settleLimit); !strings.Contains(fmt.Sprint(err), "remote error: tls") {
		t.Errorf("a certificate of the old CA: got %v, want a TLS alert", err)
	}
	keys := runMuster(t, "keyring", "-list", "-http-addr="+c.at(c.hosts[0], tour.ports.HTTP), "-token-file="+c.file("root.token"))
	if strings.Count(keys.Out, "/4]") != 1 || strings.Count(keys.Out, "[4/4]") != 1 {
		t.Errorf("after the old key was removed: %s%s", keys.Out, keys.Err)
	}
	key := strings.TrimSpace(readPage(t, c.file("gossip.key")))
	if !strings.Contains(keys.Out, key) || !strings.Contains(readPage(t, c.file("app-1/tls.hcl")), key) {
		t.Error("gossip.key and the agents' configuration do not have the new key")
	}
	if !t.Failed() { // the last block removes the logs
		tour.run(t, blocks[last])
	}
}

// secureCluster gives a test access to the trial cluster that the manual's commands have started.
type secureCluster struct {
	tour  *tour
	hosts []string // three servers and a client agent
}

func (c *secureCluster) at(host string, port int) string { return fmt.Sprintf("%s:%d", host, port) }

// client returns a KV client for the agent on host, with the initial management token.
func (c *secureCluster) client(t *testing.T, host string) *api.KV {
	t.Helper()
	secret := strings.TrimSpace(readPage(t, c.file("root.token")))
	client, err := api.NewClient(&api.Config{Address: c.at(host, c.tour.ports.HTTP), Token: secret})
	if err != nil {
		t.Fatal(err)
	}
	return client.KV()
}

// refusesStrangers checks that the agents reject clients that have no token, do not use TLS, or
// have a certificate from another CA.
func (c *secureCluster) refusesStrangers(t *testing.T) {
	t.Helper()
	ports := c.tour.ports
	if _, err := c.client(t, c.hosts[0]).Put(&api.KVPair{Key: "secret", Value: []byte("hidden")}, nil); err != nil {
		t.Fatal(err)
	}
	for _, host := range c.hosts {
		for path, want := range map[string]string{
			"/v1/kv/secret": "403", "/v1/kv/?recurse": "404", "/v1/agent/self": "403", "/v1/agent/metrics": "403", "/v1/snapshot": "403",
			"/v1/operator/keyring": "403", "/v1/acl/tokens": "403", "/v1/catalog/nodes": "200 []", "/v1/catalog/services": "200 {}", "/v1/agent/services": "200 {}",
		} {
			response, err := http.Get("http://" + c.at(host, ports.HTTP) + path)
			if err != nil {
				t.Fatal(err)
			}
			body, err := io.ReadAll(response.Body)
			_ = response.Body.Close()
			if got := fmt.Sprintf("%d %s", response.StatusCode, body); err != nil || !strings.HasPrefix(got, want) || strings.Contains(got, "hidden") {
				t.Errorf("GET %s without a token at %s: %s %v", path, host, got, err)
			}
		}
		reply, err := dns.Exchange(new(dns.Msg).SetQuestion("consul.service.consul.", dns.TypeA), c.at(host, ports.DNS))
		if err != nil || len(reply.Answer) > 0 {
			t.Errorf("DNS at %s without a token: %v %v", host, reply, err)
		}
	}
	if got := plain(t, c.at(c.hosts[0], c.tour.https)); !strings.Contains(got, "400 Bad Request") {
		t.Errorf("plain text at the HTTPS port: %q", got)
	}
	if got := plain(t, c.at(c.hosts[0], ports.Server)); regexp.MustCompile(`HTTP/\S+ 200|aGlkZGVu`).MatchString(got) { // the secret in base64
		t.Errorf("plain text at the server port: %q", got)
	}
	foreign := certstest.NewAuthority(t, "foreign").Issue(t, "server.dc1.consul")
	for _, port := range []int{c.tour.https, ports.Server} {
		for name, pair := range map[string][2]string{"no certificate": {}, "a foreign certificate": {foreign.Cert, foreign.Key}} {
			if err := c.firstRead(port, pair[0], pair[1], settleLimit); !strings.Contains(fmt.Sprint(err), "remote error: tls") {
				t.Errorf("port %d with %s: got %v, want a TLS alert", port, name, err)
			}
		}
		// With a valid certificate, the read must time out. Neither port sends data first, so a
		// timeout means that the connection was accepted.
		if err := c.firstRead(port, c.file("app-1/tls/app-1.pem"), c.file("app-1/tls/app-1-key.pem"), time.Second); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("port %d rejects a certificate of the cluster: %v", port, err)
		}
	}
}

func (c *secureCluster) file(name string) string { return filepath.Join(c.tour.dir, name) }

// plain sends a request without TLS, and returns the answer.
func plain(t *testing.T, address string) string {
	t.Helper()
	conn, err := net.DialTimeout("tcp", address, settleLimit)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(settleLimit))
	fmt.Fprintf(conn, "GET /v1/kv/secret HTTP/1.1\r\nHost: x\r\n\r\n")
	answer, err := io.ReadAll(conn)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("%s leaves a connection without TLS open", address)
	}
	return string(answer)
}

// firstRead connects to the first server with TLS, and returns the error of the first read. A server
// reports a rejected client certificate there, after the handshake.
func (c *secureCluster) firstRead(port int, cert, key string, timeout time.Duration) error {
	conn, err := c.connect(port, c.hosts[0], cert, key)
	if err != nil {
		return fmt.Errorf("cannot connect: %v", err)
	}
	defer conn.Close()
	_ = conn.SetReadDeadline(time.Now().Add(timeout))
	_, err = conn.Read(make([]byte, 1))
	return err
}

func (c *secureCluster) connect(port int, host, cert, key string) (*tls.Conn, error) {
	config := &tls.Config{InsecureSkipVerify: true} // the server's identity does not matter here
	if cert != "" {
		own, err := tls.LoadX509KeyPair(cert, key)
		if err != nil {
			return nil, err
		}
		config.Certificates = []tls.Certificate{own}
	}
	return tls.DialWithDialer(&net.Dialer{Timeout: settleLimit}, "tcp", c.at(host, port), config)
}

// use reads and writes a key at every agent until finish is called, which reports each request
// that failed.
func (c *secureCluster) use(t *testing.T) (finish func()) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	results := make(chan string, len(c.hosts))
	for _, host := range c.hosts {
		keys := c.client(t, host)
		go func() {
			pause := time.NewTicker(20 * time.Millisecond)
			defer pause.Stop()
			for i := 0; ; i++ {
				pair := &api.KVPair{Key: "load/" + host, Value: fmt.Append(nil, i)}
				if _, err := keys.Put(pair, nil); err != nil {
					results <- fmt.Sprintf("write %d at %s: %v", i, host, err)
					return
				}
				if got, _, err := keys.Get(pair.Key, nil); err != nil || got == nil || string(got.Value) != string(pair.Value) {
					results <- fmt.Sprintf("read %d at %s: %v %v", i, host, got, err)
					return
				}
				select {
				case <-ctx.Done():
					results <- ""
					return
				case <-pause.C:
				}
			}
		}()
	}
	return func() {
		stop()
		for range c.hosts {
			if failure := <-results; failure != "" {
				t.Error(failure)
			}
		}
	}
}

// expectRenewed waits until every agent presents the certificate that is currently in its
// directory.
func (c *secureCluster) expectRenewed(t *testing.T) {
	t.Helper()
	for i, name := range []string{"server-1", "server-2", "server-3", "app-1"} {
		cert, key := c.file(name+"/tls/"+name+".pem"), c.file(name+"/tls/"+name+"-key.pem")
		own, err := tls.LoadX509KeyPair(cert, key)
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, settleLimit, name+" shows its new certificate", func(context.Context) error {
			conn, err := c.connect(c.tour.https, c.hosts[i], cert, key)
			if err != nil {
				return err
			}
			defer conn.Close()
			if shown := conn.ConnectionState().PeerCertificates[0]; !shown.Equal(own.Leaf) {
				return errors.New("it shows the old one")
			}
			return nil
		})
	}
}
