package tlscmd

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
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
	clitest.ExpectMode(t, "dc1-server-consul-0.pem", withUmask(t, 0o644))
	clitest.ExpectMode(t, "dc1-server-consul-0-key.pem", 0o600)
	clitest.ExpectMode(t, "consul-agent-ca-key.pem", 0o600)
	if _, err := tls.LoadX509KeyPair("dc1-server-consul-1.pem", "dc1-server-consul-1-key.pem"); err != nil {
		t.Error(err)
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

// withUmask returns the permissions of a file that is created with a mode.
func withUmask(t *testing.T, mode os.FileMode) os.FileMode {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, nil, mode); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	return info.Mode().Perm()
}
