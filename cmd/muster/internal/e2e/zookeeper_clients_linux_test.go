package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/certs/certstest"
)

// recipesLimit is how long a client program may run on a busy machine.
const recipesLimit = 4 * time.Minute

// Debian's ZooKeeper clients work unchanged at a leader, a follower and a client agent.
func TestZooKeeperClients(t *testing.T) {
	requireZooKeeperFlag(t)
	t.Parallel()
	addresses := startRoles(t, "zookeeper", `zookeeper { container_check_interval = "500ms" }`)
	awaitZooKeeper(t, addresses...)
	t.Run("kazoo", func(t *testing.T) { runKazooRecipes(t, addresses...) })
	t.Run("Curator", func(t *testing.T) { runCuratorRecipes(t, addresses) })
	t.Run("zkCli", func(t *testing.T) { runZkCli(t, addresses[2], "") })
	t.Run("C", func(t *testing.T) { runCClient(t, addresses[1]) })
	t.Run("Patroni", func(t *testing.T) { runPatroni(t, "zookeeper", addresses) })
}

func TestZooKeeperClientsWithMutualTLS(t *testing.T) {
	requireZooKeeperFlag(t)
	t.Parallel()
	ca := certstest.NewAuthority(t, "ca")
	server, client := ca.Issue(t, "server"), ca.Issue(t, "app")
	addresses := startRoles(t, "zookeeper", fmt.Sprintf(
		`tls { zookeeper { enabled = true verify_incoming = true ca_file = %q cert_file = %q key_file = %q } }`, ca.Cert, server.Cert, server.Key))
	t.Run("kazoo", func(t *testing.T) {
		runKazooRecipes(t, slices.Concat(addresses, []string{ca.Cert, client.Cert, client.Key})...)
	})
	t.Run("zkCli", func(t *testing.T) {
		keyStore := filepath.Join(t.TempDir(), "client.p12")
		runToSuccess(t, "openssl", "pkcs12", "-export", "-in", client.Cert, "-inkey", client.Key, "-out", keyStore, "-passout", "pass:secret")
		runZkCli(t, addresses[2], strings.Join([]string{
			// Debian's class path lacks two libraries that the client needs for TLS.
			"-cp", zooKeeperJar + ":/usr/share/java/netty-resolver.jar:/usr/share/java/netty-codec.jar",
			"-Dzookeeper.client.secure=true", "-Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty",
			"-Dzookeeper.ssl.keyStore.location=" + keyStore, "-Dzookeeper.ssl.keyStore.password=secret",
			"-Dzookeeper.ssl.trustStore.location=" + ca.Cert, "-Dzookeeper.ssl.trustStore.type=PEM",
		}, " "),
			dialogLine{"create /mine private x509:CN=app:r", "Created /mine"},
			dialogLine{"get /mine", "private"},
			dialogLine{"create /theirs private x509:CN=other:r", "Created /theirs"},
			dialogLine{"get /theirs", "Insufficient permission"})
	})
}

func runToSuccess(t *testing.T, program string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), recipesLimit)
	defer cancel()
	command := exec.CommandContext(ctx, program, args...)
	command.Env = append(os.Environ(), quickJVM)
	if output, err := command.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", command, err, output)
	}
}

func runKazooRecipes(t *testing.T, args ...string) {
	// Only Debian's interpreter finds Debian's modules.
	runToSuccess(t, "/usr/bin/python3", append([]string{"testdata/zookeeper/recipes.py"}, args...)...)
}

func runCuratorRecipes(t *testing.T, addresses []string) {
	classPath := zooKeeperJar
	for _, jar := range []string{"curator-client", "curator-framework", "curator-recipes", "curator-x-discovery", "guava"} {
		classPath += ":/usr/share/java/" + jar + ".jar"
	}
	runToSuccess(t, "java", append([]string{"-cp", classPath, "testdata/zookeeper/Recipes.java"}, addresses...)...)
}

// dialogLine is the input to an interactive program, if any, and a part of the output that must follow.
type dialogLine struct{ input, want string }

func runDialog(t *testing.T, command *exec.Cmd, lines []dialogLine) {
	t.Helper()
	stdin, err := command.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	// zkCli.sh runs the JVM as a child process.
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	output, seen := new(proctest.Buffer), 0
	command.Stdout, command.Stderr = output, output
	proctest.Start(t, command)
	for _, line := range lines {
		if line.input != "" {
			seen = len(output.String())
			if _, err := fmt.Fprintln(stdin, line.input); err != nil {
				t.Fatal(err)
			}
		}
		eventually(t, readyLimit, fmt.Sprintf("%q prints %q", line.input, line.want), func(context.Context) error {
			if got := output.String()[seen:]; !strings.Contains(got, line.want) {
				return fmt.Errorf("got %q", got)
			}
			return nil
		})
	}
}

func runZkCli(t *testing.T, address, jvmFlags string, more ...dialogLine) {
	command := exec.CommandContext(t.Context(), "/usr/share/zookeeper/bin/zkCli.sh", "-server", address)
	command.Env = append(os.Environ(), quickJVM, "CLIENT_JVMFLAGS="+jvmFlags)
	runDialog(t, command, append([]dialogLine{
		{"", "SyncConnected"},
		{"ls /zookeeper", "[config, quota]"},
		{"create /cli first", "Created /cli"},
		{"create -s -e /cli/m-", "Created /cli/m-0000000000"},
		{"get -w /cli", "first"},
		{"set /cli second", "type:NodeDataChanged path:/cli"},
		{"stat /cli", "dataVersion = 1"},
		{"ls -R /cli", "/cli/m-0000000000"},
		{"getEphemerals", "[/cli/m-0000000000]"},
		{"delete /cli", "Node not empty"},
		{"addauth digest app:secret\nwhoami", "digest: app"},
		{"setAcl /cli auth::cdrwa\ngetAcl /cli", "app:F6Y+U5gIoCbNNoLQExmvxRFeatA="},
		{"addWatch /cli\ndeleteall /cli", "type:NodeDeleted path:/cli/m-0000000000"},
		{"get /cli", "Node does not exist"},
	}, more...))
}

func runCClient(t *testing.T, address string) {
	runDialog(t, exec.CommandContext(t.Context(), "/usr/lib/zookeeper/bin/cli_mt", "-h", address), []dialogLine{
		{"", "CONNECTED_STATE"},
		{"create /c", "name = /c"},
		{"set /c first", "version=1"},
		{"get /c", "first"},
		{"set /c second", "CHANGED_EVENT"},
		{"create2 +es /c/m-", "name = /c/m-0000000000"},
		{"ls2 /c", "\tm-0000000000"},
		{"delete /c/m-0000000000", "CHILD_EVENT"},
		{"get /c/m-0000000000", "rc = -101"},
	})
}
