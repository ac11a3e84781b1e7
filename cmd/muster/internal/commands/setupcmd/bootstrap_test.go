package setupcmd

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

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
		clitest.ExpectMode(t, path, 0o600)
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
	// With -acl, each agent gets its own token. Only the servers' files also contain the tokens of
	// the other agents.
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
