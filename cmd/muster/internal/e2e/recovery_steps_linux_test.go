package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv/exectest"
)

// The steps of "Recovering a secure cluster" bring the client agent back if the new servers have
// new addresses.
func TestRecoveryStepsAtNewAddresses(t *testing.T) {
	t.Parallel()
	c := startLoopbackCluster(t, "old-1", "old-2")
	c.agents["old-1"].Kill(t)
	c.agents["old-2"].Kill(t)
	c.recoverAtNewAddress(t)

	// The first retirement cannot update the other lost server.
	if got := c.run("muster setup retire cluster old-1"); got.Code != 1 || !strings.Contains(got.Out, "Retired old-1.") {
		t.Errorf("retiring the first lost server: got %+v, want exit code 1 and the confirmation", got)
	}
	c.must(t, "muster setup retire cluster old-2")
	c.await(t, "muster members | awk 'NR > 1 { print $1, $3 }' | xargs", "new-1 alive app-1 alive\n")
}

// The steps of "Undoing a recovery" return a client agent to its original server, although ACLs
// refuse a join at that agent.
func TestRecoveryStepsToUndo(t *testing.T) {
	t.Parallel()
	c := startLoopbackCluster(t, "old-1")
	c.must(t, "muster kv put after-the-snapshot kept; cp cluster/cli.env original.env")
	c.agents["old-1"].Kill(t)
	c.recoverAtNewAddress(t)

	c.agents["new-1"].Kill(t)
	c.start(t, "old-1")
	c.must(t, "cp original.env cluster/cli.env")
	c.await(t, "muster kv get after-the-snapshot", "kept\n")
	c.await(t, onClient+"muster health -leader >/dev/null || echo no leader", "no leader\n")
	c.expectClientRefusesJoin(t, "old-1")

	// A restart alone does not help, but the agent then logs the remedy.
	c.agents["app-1"].Stop(t, syscall.SIGTERM)
	c.start(t, "app-1")
	eventually(t, tourLimit, "the client agent logs the remedy", func(context.Context) error {
		if log := c.agents["app-1"].Output(); !strings.Contains(log, "delete serf/local.snapshot") {
			return fmt.Errorf("its log is:\n%s", log)
		}
		return nil
	})

	c.agents["app-1"].Stop(t, syscall.SIGTERM)
	c.must(t, "rm data/app-1/serf/local.snapshot")
	c.start(t, "app-1")
	c.await(t, onClient+"muster kv get after-the-snapshot", "kept\n")
}

// If the original server is itself recovered, as in step 3 of "Undoing a recovery", its recovery is
// the later one, and the client agent returns to it through retry_join.
func TestRecoveryStepsToUndoWithARecovery(t *testing.T) {
	t.Parallel()
	c := startLoopbackCluster(t, "old-1")
	c.must(t, "muster kv put after-the-snapshot kept")
	c.agents["old-1"].Kill(t)
	c.recoverAtNewAddress(t)

	c.agents["new-1"].Kill(t)
	c.must(t, "muster operator raft recover -write data/old-1")
	c.start(t, "old-1")
	c.await(t, onClient+"muster kv get after-the-snapshot", "kept\n")
}

// loopbackAddresses are the addresses of the agents in a loopbackCluster.
var loopbackAddresses = map[string]string{"old-1": "127.0.0.11", "old-2": "127.0.0.12", "new-1": "127.0.0.14", "app-1": "127.0.0.21"}

// onClient is the prefix of a script whose commands connect to the client agent app-1.
const onClient = "export MUSTER_HTTP_ADDR=https://127.0.0.21:8501; "

// loopbackCluster is a secure cluster that runs without systemd. It has a network namespace of its
// own, because "muster setup" expects the default ports.
type loopbackCluster struct {
	dir     string // the working directory of all commands
	network int    // a process in the network namespace
	agents  map[string]*proctest.Process
}

// startLoopbackCluster starts the given servers and the client agent app-1, and saves backup.snap.
func startLoopbackCluster(t *testing.T, servers ...string) *loopbackCluster {
	t.Helper()
	if output, err := exec.Command("unshare", "--net", "ip", "link").CombinedOutput(); err != nil {
		t.Skipf("this test requires root, unshare and ip: %v: %s", err, output)
	}
	c := &loopbackCluster{dir: t.TempDir(), agents: map[string]*proctest.Process{}}
	c.network = startIsolated(t, exec.Command("sleep", "infinity"), &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET})
	inNetwork(t, c.network, "ip link set lo up")
	if err := os.Symlink(binary(t), filepath.Join(c.dir, "muster")); err != nil {
		t.Fatal(err)
	}
	// This stand-in for SSH cannot reach the old servers, and does nothing on the other hosts.
	const ssh = "#!/bin/sh\ncase \"$*\" in *'-- old-'*) exit 255 ;; esac\ncat >/dev/null\n"
	exectest.WriteFile(t, filepath.Join(c.dir, "ssh"), ssh, 0o700)

	var list []string
	for _, name := range servers {
		list = append(list, name+"="+loopbackAddresses[name])
	}
	c.must(t, "muster tls bootstrap -acl -clients=app-1=127.0.0.21 -servers="+strings.Join(list, ",")+" cluster")
	for _, name := range servers {
		c.start(t, name)
	}
	c.must(t, "muster setup acl cluster")
	c.start(t, "app-1")
	c.await(t, onClient+"muster catalog nodes | grep -o app-1", "app-1\n")
	c.must(t, "muster snapshot save backup.snap")
	return c
}

// recoverAtNewAddress recovers the cluster from backup.snap on the server new-1, and joins the
// client agent to that server. The caller must have stopped the old servers.
func (c *loopbackCluster) recoverAtNewAddress(t *testing.T) {
	t.Helper()
	c.must(t, `muster tls bootstrap -servers=new-1=127.0.0.14 cluster
mkdir data/new-1
muster operator raft recover -snapshot=backup.snap -write data/new-1`)
	c.start(t, "new-1")
	c.must(t, "muster setup acl cluster")
	c.await(t, onClient+"muster health -leader >/dev/null || echo no leader", "no leader\n")
	c.expectClientRefusesJoin(t, "new-1")

	// The join fails until the client agent has noticed that the old servers are gone.
	c.await(t, "muster join 127.0.0.21 >/dev/null && echo joined", "joined\n")
	c.await(t, onClient+"muster health | grep -o 127.0.0.14", "127.0.0.14\n")
	c.await(t, onClient+"muster kv put recovered yes >/dev/null && echo written", "written\n")
}

// expectClientRefusesJoin checks that the client agent refuses the management token for a join to
// the given server. The agent has no server that could validate the token.
func (c *loopbackCluster) expectClientRefusesJoin(t *testing.T, server string) {
	t.Helper()
	if got := c.run(onClient + "muster join " + loopbackAddresses[server]); !strings.Contains(got.Err, "403") {
		t.Fatalf("a join at the client agent: got %+v, want status 403", got)
	}
}

// start starts an agent with its generated files. The flags keep it apart from the other agents on
// this host, and shorten the time in which it detects failures.
func (c *loopbackCluster) start(t *testing.T, name string) {
	t.Helper()
	address := loopbackAddresses[name]
	c.agents[name] = proctest.Start(t, c.command(context.Background(), binary(t), "agent",
		"-config-dir=cluster/"+name, "-data-dir=data/"+name, "-client="+address,
		fmt.Sprintf("-hcl=addresses { https = %q }", address),
		"-hcl=performance { raft_multiplier = 1 }",
		`-hcl=gossip_lan { probe_interval = "300ms" probe_timeout = "150ms" }`))
}

// command returns a command that runs in the cluster's network namespace and directory.
func (c *loopbackCluster) command(ctx context.Context, args ...string) *exec.Cmd {
	command := exec.CommandContext(ctx, "nsenter", append([]string{"--net", "--target", strconv.Itoa(c.network)}, args...)...)
	command.Dir = c.dir
	command.Env = append(os.Environ(), "PATH="+c.dir+":"+os.Getenv("PATH"))
	return command
}

// run runs a script that stops at its first failing command. It first loads cluster/cli.env, if
// that file exists.
func (c *loopbackCluster) run(script string) clitest.Result {
	ctx, cancel := context.WithTimeout(context.Background(), hostLimit)
	defer cancel()
	command := c.command(ctx, "sh", "-ec", "[ ! -e cluster/cli.env ] || . cluster/cli.env\n"+script)
	var out, errs clitest.Buffer
	command.Stdout, command.Stderr, command.WaitDelay = &out, &errs, time.Second
	if err := command.Run(); err != nil {
		fmt.Fprintln(&errs, err)
	}
	return clitest.Result{Out: out.String(), Err: errs.String(), Code: command.ProcessState.ExitCode()}
}

// must runs a script that has to succeed.
func (c *loopbackCluster) must(t *testing.T, script string) {
	t.Helper()
	if got := c.run(script); got.Code != 0 {
		t.Fatalf("%s\nexit status %d\n%s%s", script, got.Code, got.Out, got.Err)
	}
}

// await repeats a script until it prints want.
func (c *loopbackCluster) await(t *testing.T, script, want string) {
	t.Helper()
	eventually(t, tourLimit, fmt.Sprintf("%q prints %q", script, want), func(context.Context) error {
		if got := c.run(script); got.Out != want {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
}
