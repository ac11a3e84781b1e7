package runcmd

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// lockProcess returns a process that runs "muster lock" under the name program. The process is the
// test binary, whose [TestMain] recognizes that name.
func lockProcess(t *testing.T, agent *agenttest.Agent, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe")
	cmd.Args = append([]string{program, "lock", "-http-addr=" + agent.HTTP}, args...)
	return cmd
}

func TestLockExitCodes(t *testing.T) {
	agent := agenttest.Start(t)
	for _, c := range []struct {
		program, flag, script string
		want                  int
	}{
		{"muster", "-n=1", "true", 0},
		{"muster", "-n=1", "exit 3", 2},
		{"muster", "-n=1", "kill -9 $$", 2},
		{"muster", "-child-exit-code=false", "exit 3", 0},
		{"consul", "-n=1", "exit 3", 0},
		{"consul", "-child-exit-code", "exit 3", 2},
		{"muster", "-n=1", "kill $PPID; sleep 60", 0},
		{"muster", "-child-exit-code", "kill $PPID; sleep 60", 2},
		{"muster", "-shell=false", "/no/such/program", cli.ExitFailed},
	} {
		cmd := lockProcess(t, agent, c.program, c.flag, "job", c.script)
		out, _ := cmd.CombinedOutput()
		if code := cmd.ProcessState.ExitCode(); code != c.want || (strings.Count(string(out), "cannot run the command") == 1) != (code == cli.ExitFailed) {
			t.Errorf("%+v: exit code %d, output %q", c, code, out)
		}
	}
}

// Every process of the job has the pipe open, so the pipe ends when the last of them has exited.
func TestJobEndsWithItsLock(t *testing.T) {
	agent := agenttest.Start(t)
	const job = "(env -i setsid sleep 30 &); sh -c 'echo started; exec sleep 30'; :"
	for name, script := range map[string]string{"the-command-is-killed": job, "the-parent-is-killed": "sleep 30 & echo started; kill -9 $PPID; wait"} {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		cmd := lockProcess(t, agent, "muster", name, script)
		cmd.Stdout = w
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		w.Close()
		_ = r.SetReadDeadline(time.Now().Add(20 * time.Second))
		if _, err := bufio.NewReader(r).ReadString('\n'); err != nil {
			t.Fatal(err)
		}
		if script == job {
			_ = cmd.Process.Signal(syscall.SIGKILL)
		}
		if _, err := io.ReadAll(r); err != nil {
			t.Errorf("%s: the job is still running: %v", name, err)
		}
		_ = cmd.Wait()
	}
}

func TestJobInheritsOnlyTheCallersFiles(t *testing.T) {
	const script = "ls /proc/$$/fd; readlink /proc/$$/fd/3"
	cmd, direct := lockProcess(t, agenttest.Start(t), "muster", "job", script), exec.Command("/bin/sh", "-c", script)
	file, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	cmd.ExtraFiles, direct.ExtraFiles = []*os.File{file}, []*os.File{file}
	want, _ := direct.Output()
	if got, err := cmd.Output(); err != nil || string(got) != string(want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}
