package commands

import (
	"encoding/pem"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestEnvironment(t *testing.T) {
	dir := t.TempDir()
	tokenFile := filepath.Join(dir, "token")
	if err := os.WriteFile(tokenFile, []byte("  from-file\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	wideFile := filepath.Join(dir, "wide")
	if err := os.WriteFile(wideFile, []byte("\xff\xfew\x00i\x00d\x00e\x00\r\x00\n\x00"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		name  string
		set   map[string]string // AGENT stands for the address of the agent
		flags []string
		token string // the token that the agent must receive
		auth  string // the user:password that the agent must receive
		warn  string
	}{
		{name: "Muster's address", set: map[string]string{"MUSTER_HTTP_ADDR": "AGENT", "CONSUL_HTTP_ADDR": "127.0.0.1:1"}},
		{name: "Consul's address", set: map[string]string{"CONSUL_HTTP_ADDR": "AGENT"}},
		{name: "address as a URL", set: map[string]string{"MUSTER_HTTP_ADDR": "http://AGENT"}},
		{name: "address as a URL with a slash at its end", set: map[string]string{"MUSTER_HTTP_ADDR": "http://AGENT/"}},
		{name: "address with a slash at its end", flags: []string{"-http-addr=AGENT/"}},
		{name: "flag beats environment", set: map[string]string{"MUSTER_HTTP_ADDR": "127.0.0.1:1"}, flags: []string{"-http-addr=AGENT"}},
		{name: "Muster's token", token: "m",
			set: map[string]string{"MUSTER_HTTP_ADDR": "AGENT", "MUSTER_HTTP_TOKEN": "m", "CONSUL_HTTP_TOKEN": "c"}},
		{name: "Consul's token", token: "c", set: map[string]string{"MUSTER_HTTP_ADDR": "AGENT", "CONSUL_HTTP_TOKEN": "c"}},
		{name: "token flag", token: "f", flags: []string{"-token=f"},
			set: map[string]string{"MUSTER_HTTP_ADDR": "AGENT", "MUSTER_HTTP_TOKEN": "m", "CONSUL_HTTP_TOKEN_FILE": tokenFile}},
		{name: "token file flag beats token flag", token: "from-file", flags: []string{"-token=f", "-token-file=" + tokenFile},
			set: map[string]string{"MUSTER_HTTP_ADDR": "AGENT"}},
		{name: "token file that PowerShell wrote", token: "wide", flags: []string{"-token-file=" + wideFile},
			set: map[string]string{"MUSTER_HTTP_ADDR": "AGENT"}},
		{name: "token file of the environment", token: "from-file",
			warn: "Warning: MUSTER_HTTP_TOKEN is ignored, because MUSTER_HTTP_TOKEN_FILE takes precedence.",
			set:  map[string]string{"MUSTER_HTTP_ADDR": "AGENT", "MUSTER_HTTP_TOKEN_FILE": tokenFile, "MUSTER_HTTP_TOKEN": "m"}},
		{name: "Consul's token file beats Muster's token", token: "from-file",
			warn: "MUSTER_HTTP_TOKEN is ignored, because CONSUL_HTTP_TOKEN_FILE",
			set:  map[string]string{"MUSTER_HTTP_ADDR": "AGENT", "CONSUL_HTTP_TOKEN_FILE": tokenFile, "MUSTER_HTTP_TOKEN": "m"}},
		{name: "one token in both variables", token: "from-file",
			set: map[string]string{"MUSTER_HTTP_ADDR": "AGENT", "MUSTER_HTTP_TOKEN_FILE": tokenFile, "CONSUL_HTTP_TOKEN": "from-file\n"}},
		{name: "token file flag beats both variables", token: "wide", flags: []string{"-token-file=" + wideFile},
			set: map[string]string{"MUSTER_HTTP_ADDR": "AGENT", "MUSTER_HTTP_TOKEN_FILE": tokenFile, "MUSTER_HTTP_TOKEN": "m"}},
		{name: "Muster's token file beats a broken one of Consul's", token: "from-file",
			set: map[string]string{"MUSTER_HTTP_ADDR": "AGENT", "MUSTER_HTTP_TOKEN_FILE": tokenFile, "CONSUL_HTTP_TOKEN_FILE": "/nonexistent"}},
		{name: "user and password", auth: "u:p:q", set: map[string]string{"MUSTER_HTTP_ADDR": "AGENT", "CONSUL_HTTP_AUTH": "u:p:q"}},
		{name: "tenancy is left out",
			set: map[string]string{"MUSTER_HTTP_ADDR": "AGENT", "CONSUL_NAMESPACE": "n", "CONSUL_PARTITION": "p"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			stub := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/catalog/datacenters": {Body: "[]"}})
			for name, value := range test.set {
				t.Setenv(name, strings.ReplaceAll(value, "AGENT", stub.Address()))
			}
			args := []string{"catalog", "datacenters"}
			for _, flag := range test.flags {
				args = append(args, strings.ReplaceAll(flag, "AGENT", stub.Address()))
			}
			runLine("", args...).Check(t, clitest.Want{Err: test.warn})
			got := stub.Last(t)
			if token := got.Header.Get("X-Consul-Token"); token != test.token {
				t.Errorf("the agent saw the token %q, want %q", token, test.token)
			}
			user, password, _ := (&http.Request{Header: got.Header}).BasicAuth()
			if auth := strings.Trim(user+":"+password, ":"); auth != test.auth {
				t.Errorf("the agent saw the user %q, want %q", auth, test.auth)
			}
			if got.Line != "GET /v1/catalog/datacenters" {
				t.Errorf("the agent was asked %q", got.Line)
			}
		})
	}
}

func TestTLS(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`["dc1"]`))
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // refused handshakes are the point
	server.StartTLS()
	defer server.Close()
	certificate := filepath.Join(t.TempDir(), "ca.pem")
	writePEM(t, certificate, server.Certificate().Raw)
	address := server.Listener.Addr().String()
	for _, test := range []struct {
		name  string
		set   map[string]string
		flags []string
		code  int
	}{
		{name: "trusted by a flag", flags: []string{"-http-addr=https://" + address, "-ca-file=" + certificate, "-tls-server-name=example.com"}},
		{name: "trusted by the environment",
			set: map[string]string{"MUSTER_HTTP_ADDR": address, "MUSTER_HTTP_SSL": "true", "MUSTER_CACERT": certificate, "CONSUL_CACERT": "/nonexistent"}},
		{name: "CA file with a byte-order mark", flags: []string{"-http-addr=https://" + address, "-ca-file=" + clitest.WriteFile(t, "ca.pem", "\ufeff"+readPage(t, certificate))}},
		{name: "CA directory", flags: []string{"-http-addr=https://" + address, "-ca-path=" + filepath.Dir(certificate)}},
		{name: "not trusted", flags: []string{"-http-addr=https://" + address}, code: 1},
		{name: "not looked at", set: map[string]string{"CONSUL_HTTP_SSL_VERIFY": "false"}, flags: []string{"-http-addr=https://" + address}},
		{name: "looked at after all", code: 1, flags: []string{"-http-addr=https://" + address},
			set: map[string]string{"MUSTER_HTTP_SSL_VERIFY": "true", "CONSUL_HTTP_SSL_VERIFY": "false"}},
		{name: "neither true nor false", code: 1, set: map[string]string{"MUSTER_HTTP_SSL": "perhaps"}, flags: []string{"-http-addr=" + address}},
		{name: "a certificate without its key", code: 1, flags: []string{"-http-addr=https://" + address, "-client-cert=" + certificate}},
	} {
		t.Run(test.name, func(t *testing.T) {
			for name, value := range test.set {
				t.Setenv(name, value)
			}
			got := runLine("", append([]string{"catalog", "datacenters"}, test.flags...)...)
			if got.Code != test.code {
				t.Errorf("exit code = %d, want %d; standard error: %s", got.Code, test.code, got.Err)
			}
		})
	}
}

func TestUnixSocket(t *testing.T) {
	path := filepath.Join(t.TempDir(), "agent.sock")
	listener, err := net.Listen("unix", path)
	if err != nil {
		t.Skipf("no Unix sockets here: %v", err)
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`["dc1"]`))
	}))
	server.Listener = listener
	server.Start()
	defer server.Close()
	runLine("", "catalog", "datacenters", "-http-addr=unix://"+path).Check(t, clitest.Want{Out: "dc1\n"})
}

func TestPathPrefix(t *testing.T) {
	stub := clitest.NewAgent(t, map[string]clitest.Response{"GET /proxy/consul/v1/catalog/datacenters": {Body: `["dc1"]`}})
	runLine("", "catalog", "datacenters", "-http-addr=http://"+stub.Address()+"/proxy/consul").Check(t, clitest.Want{Out: "dc1\n"})
}

func TestAddressOfUnknownKind(t *testing.T) {
	got := runLine("", "catalog", "datacenters", "-http-addr=gopher://127.0.0.1:70")
	got.Check(t, clitest.Want{Err: `invalid address "gopher://127.0.0.1:70"`, Code: 1})
}

// An error about an environment variable uses the name that the user has set, whether that begins
// with MUSTER_ or CONSUL_.
func TestErrorsNameTheVariable(t *testing.T) {
	for _, c := range []struct{ name, value, want string }{
		{"CONSUL_HTTP_SSL", "perhaps", `the environment variable CONSUL_HTTP_SSL must be true or false, not "perhaps"`},
		{"MUSTER_HTTP_SSL_VERIFY", "perhaps", "the environment variable MUSTER_HTTP_SSL_VERIFY must be"},
		{"CONSUL_HTTP_ADDR", "gopher://127.0.0.1:70", `invalid address "gopher://127.0.0.1:70" in CONSUL_HTTP_ADDR: `},
		{"CONSUL_HTTP_ADDR", "unix:///nonexistent", "or the environment variable CONSUL_HTTP_ADDR."},
		{"CONSUL_HTTP_TOKEN_FILE", "/nonexistent", "CONSUL_HTTP_TOKEN_FILE: cannot read the token file"},
		{"CONSUL_CACERT", "/nonexistent", "cannot set up TLS (see CONSUL_CACERT): "},
	} {
		t.Run(c.name+"="+c.value, func(t *testing.T) {
			t.Setenv(c.name, c.value)
			runLine("", "catalog", "datacenters").Check(t, clitest.Want{Err: c.want, Code: 1})
		})
	}
}

// An empty token file is an error, except for commands that create the token.
func TestEmptyTokenFile(t *testing.T) {
	empty := clitest.WriteFile(t, "empty", "\n")
	stub := clitest.NewAgent(t, map[string]clitest.Response{"PUT /v1/acl/bootstrap": {Body: `{"SecretID": "s5"}`}})
	t.Setenv("MUSTER_HTTP_ADDR", stub.Address())
	runLine("", "kv", "get", "-token-file="+empty, "a").Check(t, clitest.Want{Err: "Error: the file " + empty + " is empty\n", Code: 1})
	runLine("", "acl", "set-agent-token", "agent", "@"+empty).Check(t, clitest.Want{Err: "Error: the file " + empty + " is empty\n", Code: 1})
	t.Setenv("CONSUL_HTTP_TOKEN_FILE", empty)
	runLine("", "kv", "get", "a").Check(t, clitest.Want{Err: "CONSUL_HTTP_TOKEN_FILE: the file " + empty + " is empty\n", Code: 1})
	if len(stub.Requests) > 0 {
		t.Errorf("the agent was asked %v", stub.Requests)
	}
	if got := runLine("", "acl", "bootstrap"); got.Code != 0 || !strings.Contains(got.Out, "s5") {
		t.Errorf("exit code %d, %s%s", got.Code, got.Out, got.Err)
	}
	if got := runLine("", "kv", "get", "-token-file="+os.DevNull, "a"); strings.Contains(got.Err, "is empty") {
		t.Errorf("no token can be asked for: %s", got.Err)
	}
}

// The error for a certificate that does not match the agent's address is followed by advice.
func TestCertificateForAnotherName(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	ca := clitest.WriteFile(t, "ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	got := runLine("", "kv", "get", "-http-addr="+server.URL, "-ca-file="+ca, "-tls-server-name=other", "a")
	if got.Code != 1 || !strings.Contains(got.Err, "not other") || !strings.Contains(got.Err, "MUSTER_TLS_SERVER_NAME") {
		t.Errorf("exit code %d, %s", got.Code, got.Err)
	}
}

// Commands refuse a redirect to a normalized path, because following it would write to the wrong
// key.
func TestRedirects(t *testing.T) {
	other := clitest.NewAgent(t, map[string]clitest.Response{"PUT /v1/kv/a//b": {Body: "true"}, "GET /v1/kv/a//b": {Body: "[" + kvEntryJSON + "]"}})
	to := func(status int, location string) clitest.Response {
		return clitest.Response{Status: status, Header: http.Header{"Location": {location}}}
	}
	for _, test := range []struct {
		name  string
		agent clitest.Response
		args  []string
		line  string
		want  clitest.Want
	}{
		{"to another key", to(307, "/v1/kv/a/b"), []string{"kv", "put", "a//b", "v"}, "PUT /v1/kv/a//b",
			clitest.Want{Err: `refusing a redirect from /v1/kv/a//b to a different path, /v1/kv/a/b`, Code: 1}},
		{"to another tree", to(301, "/v1/kv/a/?recurse="), []string{"kv", "delete", "-recurse", "a//"}, "DELETE /v1/kv/a//?recurse=",
			clitest.Want{Err: "to a different path", Code: 1}},
		{"to another service", to(307, "/v1/agent/service/deregister/a"), []string{"services", "deregister", "-id=/a"}, "PUT /v1/agent/service/deregister//a",
			clitest.Want{Err: "to a different path", Code: 1}},
		{"to another agent", to(307, other.Server.URL+"/v1/kv/a//b"), []string{"kv", "put", "a//b", "v"}, "PUT /v1/kv/a//b",
			clitest.Want{Out: "Success! Data written to: a//b\n"}},
		{"to another agent, as a question", to(301, other.Server.URL+"/v1/kv/a//b"), []string{"kv", "put", "a//b", "v"}, "PUT /v1/kv/a//b",
			clitest.Want{Err: "changes the request method", Code: 1}},
		{"in a circle", to(307, "/v1/kv/a"), []string{"kv", "get", "a"}, "GET /v1/kv/a", clitest.Want{Err: "stopped after 10 redirects", Code: 1}},
	} {
		t.Run(test.name, func(t *testing.T) {
			stub := clitest.NewAgent(t, map[string]clitest.Response{test.line: test.agent})
			runLine("", clitest.ConnectTo(stub, 2, test.args)...).Check(t, test.want)
			for _, line := range stub.Lines() {
				if line != test.line {
					t.Errorf("the agent was asked %q, too", line)
				}
			}
		})
	}
}

// Streams use the same address and token as other requests.
func TestStreamConnection(t *testing.T) {
	stub := clitest.NewAgent(t, map[string]clitest.Response{"GET /prefix/v1/kv/a?dc=dc2&recurse=&show-ttl=&stale=": {Body: "[]"}})
	for _, test := range []struct {
		name    string
		address string
	}{
		{"URL", stub.Server.URL + "/prefix"},
		{"URL with a slash at the end", stub.Server.URL + "/prefix/"},
	} {
		t.Run(test.name, func(t *testing.T) {
			runLine("", "kv", "export", "-http-addr="+test.address, "-token=secret", "-datacenter=dc2", "-stale", "a").
				Check(t, clitest.Want{Out: "[]\n"})
			if got := stub.Last(t).Header.Get("X-Consul-Token"); got != "secret" {
				t.Errorf("token = %q, want the one of the command line", got)
			}
		})
	}
}

// writePEM writes a certificate file.
func writePEM(t *testing.T, path string, certificate []byte) {
	t.Helper()
	block := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})
	if err := os.WriteFile(path, block, 0o600); err != nil {
		t.Fatal(err)
	}
}
