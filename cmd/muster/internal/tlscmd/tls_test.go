package tlscmd

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/clitest"
)

func TestTLSFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, test := range []struct {
		line string
		want clitest.Want
	}{
		{"cert create -server", clitest.Want{Err: "cannot read the certificate or key: open consul-agent-ca.pem", Code: 1}},
		{"ca create", clitest.Want{Out: "==> Saved consul-agent-ca.pem\n==> Saved consul-agent-ca-key.pem\n"}},
		{"ca create", clitest.Want{Err: "refusing to overwrite consul-agent-ca.pem", Code: 1}},
		{"ca create -domain=corp. -name-constraint -additional-name-constraint=example.com",
			clitest.Want{Out: "==> Saved corp-agent-ca.pem\n==> Saved corp-agent-ca-key.pem\n"}},
		{"cert create -server", clitest.Want{Out: "==> Saved dc1-server-consul-0.pem\n==> Saved dc1-server-consul-0-key.pem\n"}},
		{"cert create -server -node=a", clitest.Want{Out: "==> Saved dc1-server-consul-1.pem\n==> Saved dc1-server-consul-1-key.pem\n"}},
		{"cert create -client -dc=east -domain=corp -additional-dnsname=www.example.com",
			clitest.Want{Out: "==> Saved east-client-corp-0.pem\n==> Saved east-client-corp-0-key.pem\n"}},
		{"cert create -cli -additional-ipaddress=10.0.0.1", clitest.Want{Out: "==> Saved dc1-cli-consul-0.pem\n==> Saved dc1-cli-consul-0-key.pem\n"}},
		{"cert create -client -domain=corp -additional-dnsname=example.org", clitest.Want{Err: "example.org", Code: 1}},
		{"cert create -cli -additional-ipaddress=10.0.0", clitest.Want{Err: "-additional-ipaddress=10.0.0 is not an IP address", Code: 1}},
		{"cert create -cli -server", clitest.Want{Err: "exactly one of -server, -client and -cli", Code: 1}},
		{"cert create", clitest.Want{Err: "exactly one of -server, -client and -cli", Code: 1}},
		{"cert create -server -dc=/x", clitest.Want{Err: "may have letters", Code: 1}},
	} {
		t.Run(test.line, func(t *testing.T) {
			runLine("", append([]string{"tls"}, strings.Fields(test.line)...)...).Check(t, test.want)
		})
	}
	expectMode(t, "dc1-server-consul-0.pem", 0o644)
	expectMode(t, "dc1-server-consul-0-key.pem", 0o600)
	expectMode(t, "consul-agent-ca-key.pem", 0o600)
	if _, err := tls.LoadX509KeyPair("dc1-server-consul-1.pem", "dc1-server-consul-1-key.pem"); err != nil {
		t.Error(err)
	}
}

func TestTLSBootstrap(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cluster")
	line := func(flags ...string) clitest.Result {
		return runLine("", append(append([]string{"tls", "bootstrap"}, flags...), dir)...)
	}
	line("-servers=a,web.1").Check(t, clitest.Want{Err: "must not contain a dot", Code: 1})
	line("-servers=a,b/c").Check(t, clitest.Want{Err: `"b/c"`, Code: 1})
	line("-servers=a", "-additional-ipaddress=10.0.0.1").Check(t, clitest.Want{Err: "-additional-ipaddress=10.0.0.1 must be the name of an agent and an IP address", Code: 1})
	line("-servers=a", "-additional-ipaddress=b=10.0.0.1").Check(t, clitest.Want{Err: `"b" is not listed in -servers or -clients`, Code: 1})
	if _, err := os.Stat(dir); err == nil {
		t.Error("a bad name left a folder")
	}
	if got := line("-servers=a,b", "-clients=web-1", "-additional-ipaddress=a=10.0.0.1", "-additional-ipaddress=a=fd00::1"); got.Code != 0 || got.Err != "" {
		t.Fatalf("exit code %d: %s", got.Code, got.Err)
	}
	before, err := os.ReadFile(filepath.Join(dir, "a", "tls.hcl"))
	if err != nil {
		t.Fatal(err)
	}
	line("-servers=a,c").Check(t, clitest.Want{
		Out: "==> Saved " + filepath.Join(dir, "c") + "\n",
		Err: filepath.Join(dir, "a") + " already exists and was not changed.\n",
	})
	read := func(parts ...string) string {
		t.Helper()
		path := filepath.Join(append([]string{dir}, parts...)...)
		expectMode(t, path, 0o600)
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	if read("a", "tls.hcl") != string(before) {
		t.Error("the second run changed what was there")
	}
	key := strings.TrimSpace(read("gossip.key"))
	for _, name := range []string{"a", "b", "c", "web-1"} {
		if !strings.Contains(read(name, "tls.hcl"), key) {
			t.Errorf("%s has another gossip key", name)
		}
		if read(name, "tls", name+"-ca.pem") != read("a", "tls", "a-ca.pem") {
			t.Errorf("%s has another authority", name)
		}
		read(name, "tls", name+"-key.pem")
	}
	for name, addresses := range map[string]string{"a": "[127.0.0.1 10.0.0.1 fd00::1]", "b": "[127.0.0.1]"} {
		if got := fmt.Sprint(certificateIn(t, dir, name).IPAddresses); got != addresses {
			t.Errorf("the certificate of %s is for %s, want %s", name, got, addresses)
		}
	}
	// Each agent has a token of its own, and only servers know those of the others.
	line("-acl", "-servers=S1").Check(t, clitest.Want{Err: `"S1" must be in lower case with -acl`, Code: 1})
	if got := line("-acl", "-servers=s1", "-clients=c1"); got.Code != 0 || !strings.Contains(got.Out, "muster acl token create -node-identity=c1:dc1 -secret=@"+filepath.Join(dir, "agent.tokens", "c1.token")) {
		t.Errorf("with -acl: exit code %d, %s%s", got.Code, got.Out, got.Err)
	}
	for name, count := range map[string]int{"s1": 2, "c1": 1} {
		if strings.Count(read("s1", "acl.hcl"), strings.TrimSpace(read("agent.tokens", name+".token"))) != count {
			t.Errorf("the server knows the token of %s otherwise", name)
		}
		if text := read("c1", "acl.hcl"); strings.Contains(text, strings.TrimSpace(read("agent.tokens", "s1.token"))) || strings.Contains(text, strings.TrimSpace(read("root.token"))) {
			t.Error("a client agent has a token of another one")
		}
	}

	// All certificates except the CA's are reissued with the same names.
	ca, old := read("a", "tls", "a-ca.pem"), certificateIn(t, dir, "a")
	if got := runLine("", "tls", "renew", "-days=7", dir); got.Code != 0 || strings.Count(got.Out, "==> Renewed ") != 7 {
		t.Errorf("renew: exit code %d, %s%s", got.Code, got.Out, got.Err)
	}
	renewed := certificateIn(t, dir, "a")
	if !slices.Equal(renewed.DNSNames, old.DNSNames) || len(renewed.IPAddresses) != 3 || !renewed.NotAfter.Before(old.NotAfter) || read("a", "tls", "a-ca.pem") != ca {
		t.Errorf("%v until %v became %v until %v", old.DNSNames, old.NotAfter, renewed.DNSNames, renewed.NotAfter)
	}
	runLine("", "tls", "renew", t.TempDir()).Check(t, clitest.Want{Err: "cannot read the certificate or key", Code: 1})

	left, err := filepath.Glob(filepath.Join(dir, ".*"))
	if err != nil || len(left) > 0 {
		t.Errorf("left behind: %v %v", left, err)
	}
}

// certificateIn loads an agent's certificate and checks that its key matches.
func certificateIn(t *testing.T, dir, name string) *x509.Certificate {
	t.Helper()
	own, err := tls.LoadX509KeyPair(filepath.Join(dir, name, "tls", name+".pem"), filepath.Join(dir, name, "tls", name+"-key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	return own.Leaf
}

func expectMode(t *testing.T, path string, want os.FileMode) {
	t.Helper()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if info.Mode().Perm() != want {
		t.Errorf("%s has mode %o, want %o", path, info.Mode().Perm(), want)
	}
}

func TestShortenedCertificatesWarn(t *testing.T) {
	t.Chdir(t.TempDir())
	runLine("", "tls", "ca", "create", "-days=10")
	for _, test := range [][2]string{
		{"cert create -server -days=10", ""},
		{"cert create -server", "only 9 of the requested 365 days"},
		{"renew -days=10 .", ""},
		{"renew -days=11 .", "only 9 of the requested 11 days"},
	} {
		got := runLine("", strings.Fields("tls "+test[0])...)
		if got.Code != 0 || !strings.Contains(got.Err, test[1]) || (got.Err == "") != (test[1] == "") {
			t.Errorf("%s: exit code %d, %q, want %q", test[0], got.Code, got.Err, test[1])
		}
	}
}
