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

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv"
)

// onNodes is a shell script that succeeds on node n1, fails on n2, hangs on n3, and creates a file
// on n4.
const onNodes = `case $NODE in
n1) echo fine;;
n2) echo oh; exit 3;;
n3) sleep 300 & echo $! >$FOLDER/pid; echo working; wait;;
n4) touch $FOLDER/refused;;
esac`

// "muster exec" runs a command on several nodes. It fails on one node and is slow on another, and a
// third node refuses to run it.
func TestE2EExec(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const root = "5ec4e755-0000-4000-8000-000000000001"
	folder := t.TempDir()
	c := newCluster(t, 1, 3, fmt.Sprintf(`acl { enabled = true default_policy = "deny" tokens { initial_management = %q agent = %[1]q } }`, root))
	agents := c.Agents()
	for i, a := range agents {
		a.Name, a.Token, a.HCL = fmt.Sprint("n", i+1), root, fmt.Sprint("disable_remote_exec = ", i == 3)
		a.Env = []string{"NODE=" + a.Name, "FOLDER=" + folder}
	}
	c.Start(t)
	authorizer := agents[0]
	eventually(t, settleLimit, "all agents are there", func(context.Context) error {
		nodes, _, err := authorizer.Client.Catalog().Nodes(&api.QueryOptions{Token: root})
		if err == nil && len(nodes) < len(agents) {
			err = fmt.Errorf("%d nodes are", len(nodes))
		}
		return err
	})
	policy := `session_prefix "" { policy = "write" } key_prefix "_rexec/" { policy = "write" }`
	token := func(rules string) string {
		rules = strings.TrimSpace(muster(t, authorizer, "acl", "policy", "create", "-token="+root, "-format=json", "-name=p"+strconv.Itoa(len(rules)), "-rules="+rules).Out)
		made := muster(t, authorizer, "acl", "token", "create", "-token="+root, "-format=json", "-policy-id="+clitest.DecodeJSON[api.ACLPolicy](t, rules).ID)
		return clitest.DecodeJSON[api.ACLToken](t, made.Out).SecretID
	}
	muster(t, authorizer, "exec", "-token="+token(policy), "true").Check(t, clitest.Want{Err: "lacks permission 'event:write' on \"_rexec\"", Code: 1})
	may := "-token=" + token(policy+` event "_rexec" { policy = "write" }`)

	// start runs "muster exec" in the background, so that the test can interrupt it once all nodes
	// but the slow one have finished.
	start := func(args ...string) *proctest.Process {
		return startMuster(t, append([]string{"exec", "-wait=1m", "-http-addr=" + authorizer.Address(), may}, args...)...)
	}
	shows := func(b *proctest.Buffer, text string) {
		t.Helper()
		eventually(t, settleLimit, "it says "+text, func(context.Context) error {
			if !strings.Contains(b.String(), text) {
				return fmt.Errorf("it says %q", b)
			}
			return nil
		})
	}
	interrupt := func(command *proctest.Process) {
		t.Helper()
		if code := command.Stop(t, os.Interrupt); code != exitChildFailed {
			t.Errorf("it exited with code %d", code)
		}
	}
	command := start(onNodes)
	for _, line := range []string{"n1: fine\n", "n2: oh\n", "n3: working\n"} {
		shows(command.Stdout, line)
	}
	shows(command.Stderr, "n2: the command failed with exit code 3\n")
	interrupt(command)
	shows(command.Stderr, "n3: the command was canceled: interrupted\n")
	shows(command.Stdout, "\n2 / 3 node(s) completed / acknowledged\n")
	expectNoChild(t, folder)
	if _, err := os.Stat(filepath.Join(folder, "refused")); err == nil {
		t.Error("an agent with disable_remote_exec ran the command")
	}
	muster(t, authorizer, "kv", "get", "-token="+root, "-keys", "_rexec").Check(t, clitest.Want{})

	// If the reader of its output has gone, "muster exec" must not leave the command running on the
	// node.
	unread, closed, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	unread.Close()
	quiet := exec.Command(binary(t), "exec", "-wait=1m", "-http-addr="+authorizer.Address(), may, "-node=n3", onNodes)
	quiet.Stdout = closed
	if err := quiet.Run(); quiet.ProcessState.ExitCode() != exitUnread {
		t.Errorf("with its output closed it ends with %v", err)
	}
	closed.Close()
	expectNoChild(t, folder)

	// An agent that stops terminates the command that it is running, and reports that to "muster
	// exec".
	command = start("-node=n3", onNodes)
	shows(command.Stdout, "n3: working\n")
	agents[2].Stop(t, syscall.SIGTERM)
	shows(command.Stdout, "n3: the command was terminated because the agent is shutting down\n")
	interrupt(command)
	expectNoChild(t, folder)

	muster(t, authorizer, "exec", may, "-wait=100ms", "-node=n4", "true").Check(t, clitest.Want{Out: "0 / 0 node(s) completed / acknowledged\n", Err: "disable_remote_exec = false", Code: 1})
}

// expectNoChild waits until the process whose ID is in the file folder/pid has exited.
func expectNoChild(t *testing.T, folder string) {
	t.Helper()
	file := filepath.Join(folder, "pid")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, settleLimit, "the command is ended with its children", func(context.Context) error {
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err := sendSignal(t, pid, 0); err != syscall.ESRCH && !strings.Contains(string(stat), ") Z ") { // nobody has asked how it ended
			return fmt.Errorf("process %d is there: %v", pid, err)
		}
		return nil
	})
}
