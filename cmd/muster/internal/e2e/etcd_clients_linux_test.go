package e2e

import (
	"flag"
	"testing"
)

var etcdTests = flag.Bool("etcd", false, "run the etcd fault and client tests, which need the Debian packages in .ci/install")

func requireEtcdFlag(t *testing.T) {
	t.Helper()
	if !*etcdTests {
		t.Skip("requires -etcd")
	}
}

// Debian's etcd clients work unchanged at a leader, a follower and a client agent. The Go clients are tested in
// api/etcd/conformance.
func TestEtcdClients(t *testing.T) {
	requireEtcdFlag(t)
	t.Parallel()
	addresses := startRoles(t, "etcd", "")
	t.Run("python-etcd3", func(t *testing.T) {
		runToSuccess(t, "/usr/bin/python3", append([]string{"testdata/etcd/client.py"}, addresses...)...)
	})
	t.Run("Patroni", func(t *testing.T) { runPatroni(t, "etcd3", addresses) })
}
