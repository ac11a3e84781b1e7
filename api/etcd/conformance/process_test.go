package conformance

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/internal/testenv"
)

var binDir = flag.String("bin", "", "`directory` with etcd and etcdctl; by default they are built")

// timeout bounds every wait. It allows for a busy machine.
const timeout = 3 * time.Minute

func TestMain(m *testing.M) {
	testenv.Isolate()
	defer proctest.RemoveBuilds()
	m.Run()
}

// programs returns the paths of muster, etcd and etcdctl. Its first call builds all three, so that no
// build competes with a cluster or counts against a timeout.
func programs(t testing.TB) map[string]string {
	t.Helper()
	paths := map[string]string{"muster": proctest.Binary(t)}
	for name, pkg := range map[string]string{"etcd": "go.etcd.io/etcd/server/v3", "etcdctl": "go.etcd.io/etcd/etcdctl/v3"} {
		if paths[name] = filepath.Join(*binDir, name); *binDir == "" {
			paths[name] = proctest.Build(t, name, ".", pkg)
		}
	}
	return paths
}

func start(t testing.TB, path string, args ...string) *proctest.Process {
	t.Helper()
	return proctest.Start(t, exec.Command(path, args...))
}

func awaitOutput(t testing.TB, p *proctest.Process, want string) {
	t.Helper()
	eventually(t, func(context.Context) error {
		if !strings.Contains(p.Output(), want) {
			return fmt.Errorf("%s has not printed %q", p.Cmd, want)
		}
		return nil
	})
}

func freePort(t testing.TB) int { return proctest.FreePorts(t).HTTP }

func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

func writeFile(t testing.TB, name string, data []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	check(t, os.WriteFile(path, data, 0o600))
	return path
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func testContext(t testing.TB) context.Context {
	programs(t)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return ctx
}

// eventually repeats try until it succeeds.
func eventually(t testing.TB, try func(context.Context) error) {
	t.Helper()
	proctest.Eventually(t, timeout, "the condition holds", try)
}
