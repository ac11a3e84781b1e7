package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv"
)

// worker is a shell command that prints its process ID and keeps running.
const worker = `sh -c 'echo $$; exec sleep 600'`

// startJob runs "muster lock" from a shell in a new process group, after the shell command setup.
// It returns the job and the first process ID that the job prints.
func (l *lockTour) startJob(t *testing.T, setup, script string) (*exec.Cmd, *os.Process) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), tourLimit)
	t.Cleanup(cancel)
	job := exec.CommandContext(ctx, "sh", "-c", "ulimit -c 0; "+setup+"\n"+`exec "$@"`, "sh", binary(t), "lock", "-http-addr="+l.Address(), t.Name(), script)
	job.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	out, err := job.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := job.Start(); err != nil {
		t.Fatal(err)
	}
	var pid int
	if _, err := fmt.Fscan(out, &pid); err != nil {
		t.Fatal(err)
	}
	process, err := os.FindProcess(pid)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = process.Kill() })
	return job, process
}

// After a signal, the next holder starts only when all processes of the previous one have exited.
func TestE2ELockSignals(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	l := newLockTour(t)
	// Under nohup, the jobs would inherit an ignored SIGHUP. Catch the signal here, because a child
	// process gets the default action for a caught signal.
	if signal.Ignored(syscall.SIGHUP) {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	type test struct {
		name, script, signals string
		group                 bool
	}
	tests := []test{
		{"hangup of the job", "trap exit HUP; (trap '' HUP; " + worker + ") & wait", "HUP", true},
		{"Ctrl-C with a background process", worker + " & wait", "INT", true},
		{"only the child dies", "(trap '' USR1; " + worker + ") & wait", "USR1", true},
		{"orphan in another group", "(timeout 600 " + worker + " &); sleep 600", "TERM", false},
		{"SIGTERM is ignored", "(trap '' TERM; " + worker + ") & wait", "TERM INT", false},
		{"job control", worker + "; :", "TSTP TTIN TTOU PIPE TERM", false},
	}
	for name := range strings.FieldsSeq("HUP QUIT ABRT ILL TRAP BUS FPE SEGV SYS") {
		tests = append(tests, test{name, worker + "; :", name, false})
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			job, process := l.startJob(t, "", test.script)
			target := job.Process.Pid
			if test.group {
				target = -target
			}
			for name := range strings.FieldsSeq(test.signals) {
				if err := syscall.Kill(target, unix.SignalNum("SIG"+name)); err != nil {
					t.Fatal(err)
				}
			}
			muster(t, l.Agent, "lock", "-timeout=1m", t.Name(), fmt.Sprintf("test -e /proc/%d || echo alone", process.Pid)).Check(t, clitest.Want{Out: "alone\n"})
			// "muster lock" ignores SIGUSR1, so it reports that its command has failed.
			if err := job.Wait(); (err != nil) != (test.signals == "USR1") {
				t.Errorf("the command ended with %v", err)
			}
		})
	}
}

func TestE2ELockSparesProcesses(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	l := newLockTour(t)
	for _, test := range []struct{ name, setup, script string }{
		{"daemon of a finished command", "", worker + " &"},
		{"inherited from the calling shell", worker + " &", "kill $PPID; exec sleep 600"},
		{"hangup under nohup", "trap '' HUP", worker + " & kill -HUP 0"},
	} {
		t.Run(test.name, func(t *testing.T) {
			job, process := l.startJob(t, test.setup, test.script)
			if err := errors.Join(job.Wait(), process.Signal(syscall.Signal(0))); err != nil {
				t.Error(err)
			}
		})
	}
}
