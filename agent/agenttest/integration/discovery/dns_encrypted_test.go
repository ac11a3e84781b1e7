package discovery_test

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/health/check"
)

// TestEncryptedDNS sends DNS queries over TLS and over HTTPS. In this configuration, only HTTPS
// requires a client certificate.
func TestEncryptedDNS(t *testing.T) {
	t.Parallel()
	ca := certstest.NewAuthority(t, "ca")
	own, cli, ports := ca.Issue(t, "server.dc1.consul"), ca.Issue(t, "cli.dc1.consul"), agenttest.Ports(t, 2)
	a := agenttest.Start(t, agenttest.HCL(fmt.Sprintf(`
ports { https = %d, dns_tls = %d }
dns_config { over_https = true, node_ttl = "30s" }
tls { defaults { ca_file = %q, cert_file = %q, key_file = %q, verify_incoming = true } }`, ports[0], ports[1], ca.Cert, own.Cert, own.Key)))
	a.Put(t, "/v1/catalog/register", `{"Node": "ext", "Address": "10.0.0.9"}`)
	question := new(dns.Msg).SetQuestion("ext.node.consul.", dns.TypeA)
	expect := func(reply *dns.Msg, err error) {
		t.Helper()
		if err != nil || len(reply.Answer) != 1 || !strings.HasSuffix(reply.Answer[0].String(), "\t10.0.0.9") {
			t.Errorf("got %v, %v", reply, err)
		}
	}

	overTLS := &dns.Client{Net: "tcp-tls", TLSConfig: integration.ClientTLS(t, ca, nil), Timeout: 30 * time.Second}
	reply, _, err := overTLS.Exchange(question, fmt.Sprintf("127.0.0.1:%d", ports[1]))
	expect(reply, err)

	web := &http.Client{Transport: &http.Transport{TLSClientConfig: integration.ClientTLS(t, ca, cli), ForceAttemptHTTP2: true}}
	t.Cleanup(web.CloseIdleConnections)
	address := fmt.Sprintf("https://127.0.0.1:%d/dns-query", ports[0])
	packed, err := question.Pack()
	if err != nil {
		t.Fatal(err)
	}
	ask := func(method, url, kind, body string) (int, string, http.Header) {
		t.Helper()
		request, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Content-Type", kind)
		response, err := web.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		if err != nil {
			t.Fatal(err)
		}
		return response.StatusCode, string(text), response.Header
	}
	const message = "application/dns-message"
	for _, c := range []struct{ method, url, kind, body string }{
		{"GET", address + "?dns=" + base64.RawURLEncoding.EncodeToString(packed), "", ""},
		{"POST", address, message, string(packed)},
	} {
		status, text, header := ask(c.method, c.url, c.kind, c.body)
		reply := new(dns.Msg)
		if status != http.StatusOK || header.Get("Content-Type") != message || header.Get("Cache-Control") != "max-age=30" {
			t.Errorf("%s: got %d %q, %v", c.method, status, text, header)
		}
		expect(reply, reply.Unpack([]byte(text)))
	}
	for _, c := range []struct {
		method, url, kind, body string
		status                  int
		says                    string
	}{
		{"GET", address, "", "", 400, "base64url"},
		{"GET", address + "?dns=%21", "", "", 400, "base64url"},
		{"GET", address + "?dns=AAAA", "", "", 400, "not a DNS query"},
		{"POST", address, "text/plain", "x", 415, `not "text/plain"`},
		{"POST", address, message, strings.Repeat("x", 70000), 413, "65535 bytes"},
		{"PUT", address, message, "x", 405, "not PUT"},
	} {
		if status, text, _ := ask(c.method, c.url, c.kind, c.body); status != c.status || !strings.Contains(text, c.says) {
			t.Errorf("%s %.80s: got %d %s", c.method, c.url, status, text)
		}
	}
	marked, err := http.NewRequestWithContext(t.Context(), http.MethodPost, address, strings.NewReader(string(packed)))
	if err != nil {
		t.Fatal(err)
	}
	marked.Header = http.Header{"Content-Type": {message}, check.SharedHeader: {"1"}}
	response, err := web.Do(marked)
	if err != nil {
		t.Fatal(err)
	}
	if response.Body.Close(); response.StatusCode != http.StatusForbidden {
		t.Errorf("a shared node's check: got %s", response.Status)
	}
	if status, _, err := a.Do(t.Context(), http.MethodGet, "/dns-query", nil); status != http.StatusNotFound || err != nil {
		t.Errorf("without TLS: got %d, %v", status, err)
	}

	kdig, err := exec.LookPath("kdig")
	if err != nil {
		t.Skip("kdig (Debian: knot-dnsutils) is not here to ask as well")
	}
	for _, flags := range [][]string{
		{"+tls", "-p", fmt.Sprint(ports[1])},
		{"+https", "-p", fmt.Sprint(ports[0]), "+tls-certfile=" + cli.Cert, "+tls-keyfile=" + cli.Key},
	} {
		args := append([]string{"@127.0.0.1", "+short", "+tls-ca=" + ca.Cert, "+tls-hostname=server.dc1.consul"}, append(flags, "ext.node.consul")...)
		if out, err := exec.CommandContext(t.Context(), kdig, args...).CombinedOutput(); err != nil || string(out) != "10.0.0.9\n" {
			t.Errorf("kdig %s: %v, %s", strings.Join(args, " "), err, out)
		}
	}
}
