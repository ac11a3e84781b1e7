package e2e

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/e2e/zktest"
)

var zooKeeperTests = flag.Bool("zookeeper", false, "run the ZooKeeper tests and benchmarks, which need the Debian packages in .ci/install")

const zooKeeperJar = "/usr/share/java/zookeeper.jar"

// quickJVM reduces the CPU time of a JVM whose speed is not measured.
const quickJVM = "JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"

func requireZooKeeperFlag(t testing.TB) {
	t.Helper()
	if !*zooKeeperTests {
		t.Skip("requires -zookeeper")
	}
}

// ensemble is a group of processes that serve ZooKeeper clients.
type ensemble struct {
	addresses []string
	pids      []int
}

// startApacheZooKeeper starts Debian's ZooKeeper with additional settings and environment variables.
func startApacheZooKeeper(t testing.TB, servers int, extra string, env ...string) ensemble {
	t.Helper()
	if _, err := os.Stat(zooKeeperJar); err != nil {
		t.Fatalf("install the package zookeeper: %v", err)
	}
	common := `tickTime=3000
initLimit=10
syncLimit=5
clientPortAddress=127.0.0.1
maxClientCnxns=0
admin.enableServer=false
extendedTypesEnabled=true
` + extra + "\n"
	for id := 1; servers > 1 && id <= servers; id++ {
		ports := agenttest.Ports(t, 2)
		common += fmt.Sprintf("server.%d=127.0.0.1:%d:%d\n", id, ports[0], ports[1])
	}
	var e ensemble
	for i, port := range agenttest.Ports(t, servers) {
		dir := t.TempDir()
		for name, text := range map[string]string{"myid": fmt.Sprint(i + 1), "zoo.cfg": fmt.Sprintf("%sdataDir=%s\nclientPort=%d\n", common, dir, port)} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		java := exec.CommandContext(t.Context(), "java", "-Xmx1000m", "-cp", zooKeeperJar, "org.apache.zookeeper.server.quorum.QuorumPeerMain", filepath.Join(dir, "zoo.cfg"))
		java.Env = append(os.Environ(), env...)
		proctest.Start(t, java)
		e.addresses = append(e.addresses, fmt.Sprintf("127.0.0.1:%d", port))
		e.pids = append(e.pids, java.Process.Pid)
	}
	awaitZooKeeper(t, e.addresses...)
	return e
}

// startWithZooKeeper starts a cluster with a ZooKeeper port on every agent.
func startWithZooKeeper(t testing.TB, f *proctest.Cluster) ensemble {
	t.Helper()
	e := ensemble{addresses: openPort(t, f, "zookeeper")}
	f.Start(t)
	for _, v := range f.Agents() {
		e.pids = append(e.pids, v.Pid())
	}
	awaitZooKeeper(t, e.addresses...)
	return e
}

func awaitZooKeeper(t testing.TB, addresses ...string) {
	t.Helper()
	for _, address := range addresses {
		eventually(t, recoverLimit, address+" accepts sessions", func(context.Context) error {
			// A starting ZooKeeper can accept a connection and never answer it.
			conn, err := zktest.Dial(address, zktest.Session{Timeout: time.Minute}, 3*time.Second)
			if err != nil {
				return err
			}
			defer conn.Close()
			_, err = conn.Do(zktest.Request{Op: zktest.CloseSession})
			return err
		})
	}
}

// dialZooKeeper opens a session whose connection closes with the test.
func dialZooKeeper(t testing.TB, address string) *zktest.Conn {
	t.Helper()
	conn, err := zktest.Dial(address, zktest.Session{Timeout: time.Minute}, settleLimit)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return conn
}
