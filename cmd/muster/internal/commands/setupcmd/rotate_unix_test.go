//go:build unix

package setupcmd

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv/exectest"
)

// identity is a certificate, and the CAs that its owner trusts.
type identity struct {
	leaf  *x509.Certificate
	roots *x509.CertPool
}

func (i identity) accepts(other identity) bool {
	_, err := other.leaf.Verify(x509.VerifyOptions{Roots: i.roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	return err == nil
}

// identities returns the certificate and the trusted CAs of the CLI and of each agent.
func identities(t *testing.T) (all []identity) {
	t.Helper()
	owners := map[string]string{"cluster/dc1-cli-corp-0": "cluster/corp-agent-ca.pem"}
	found, _ := filepath.Glob("cluster/*/tls/*" + caSuffix)
	for _, ca := range found {
		owners[strings.TrimSuffix(ca, caSuffix)] = ca
	}
	for name, ca := range owners {
		pair, err := tls.LoadX509KeyPair(name+".pem", name+privateKey)
		text, _ := os.ReadFile(ca)
		roots := x509.NewCertPool()
		if err != nil || !roots.AppendCertsFromPEM(text) {
			t.Fatalf("cannot load %s: %v", name, err)
		}
		all = append(all, identity{pair.Leaf, roots})
	}
	return all
}

// During a CA rotation, hosts that are one phase apart accept each other's certificates, and no
// host can fall further behind.
func TestRotateCA(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("PATH", dir)
	exectest.WriteFile(t, "ssh", "#!/bin/sh\ncase \"$*\" in *\"-- $DOWN \"*) exit 255; esac\n", 0o700)
	mustRun(t, "tls bootstrap -domain=corp -servers=a=127.0.0.1 -clients=b cluster")
	run("tls rotate-ca cluster").Check(t, clitest.Want{Err: "-phase must be", Code: 1})
	run("tls rotate-ca -phase=finish -force cluster").Check(t, clitest.Want{Err: "is trust, not finish", Code: 1})
	original := identities(t)
	for _, phase := range []string{"trust", "issue", "finish"} {
		line, before := "tls rotate-ca -phase="+phase+" cluster", identities(t)
		if phase != "trust" {
			t.Setenv("DOWN", "a")
			if got := run("setup push cluster"); got.Code != 1 || !strings.Contains(got.Err, "push 'cluster' a\n") {
				t.Fatalf("a push with a host down: %+v", got)
			}
			run(line).Check(t, clitest.Want{Err: ": a\n", Code: 1})
			t.Setenv("DOWN", "")
			mustRun(t, "setup push cluster a")

			// Simulate an interruption before the phase is recorded as done, by saving the earlier
			// state again.
			state, _ := readRotation("cluster", "corp")
			mustRun(t, line)
			if err := state.save(state.Done); err != nil {
				t.Fatal(err)
			}
			mustRun(t, "setup push cluster")
		}
		mustRun(t, line)
		mustRun(t, "tls bootstrap -clients=after-"+phase+" cluster")
		mustRun(t, "tls renew cluster")
		after := identities(t)
		for _, one := range after {
			for _, other := range append(before, after...) {
				if !one.accepts(other) || !other.accepts(one) {
					t.Fatalf("after %s, %v and %v reject each other", phase, one.leaf.DNSNames, other.leaf.DNSNames)
				}
			}
			if accepted := one.accepts(original[0]); accepted == (phase == "finish") {
				t.Errorf("after %s, %v accepts an old certificate: %t", phase, one.leaf.DNSNames, accepted)
			}
		}
	}
}
