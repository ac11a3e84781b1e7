package runcmd

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/sys/subprocess"
)

const (
	// signalDelay is how long run waits for its context to be canceled after the program has
	// exited. A signal that is sent to the whole process group can kill the program before this
	// process has handled the same signal.
	signalDelay = 200 * time.Millisecond
	// exitPoll is the interval at which terminate checks whether any descendant is still running.
	exitPoll = 20 * time.Millisecond
)

// run runs the program and returns its exit code; see [child]. The program stays in the process
// group of this process, so that it can use the terminal and receives the signals that the shell
// sends to the job.
//
// To stop the program's descendants, run looks them up by their parent process IDs. That also finds
// processes that have created their own process group or session, as timeout(1) and setsid(1) do.
//
// If the program exits normally, its background processes keep running, because it may have started
// a daemon on purpose.
func (c *child) run(ctx context.Context) (code int, err error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	tree, ok := newProcessTree()
	if !ok {
		return c.runInGroup(ctx)
	}
	orphans := make(chan os.Signal, 1)
	signal.Notify(orphans, syscall.SIGCHLD)
	defer signal.Stop(orphans)

	// If this process is killed, Pdeathsig kills its direct child, but not that child's descendants.
	runtime.LockOSThread() // Pdeathsig is tied to the thread that starts the process
	defer runtime.UnlockOSThread()
	cmd := exec.Command(c.args[0], c.args[1:]...)
	cmd.Env = append(cmd.Environ(), c.env...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = c.in, c.out, c.err
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.WaitDelay = subprocess.CommandWait
	if cmd.Start() != nil {
		// The program could not be started. Try again with runInGroup, which will fail too, but
		// whose error explains causes such as CRLF in a #! line.
		return c.runInGroup(ctx)
	}
	tree.child = cmd.Process.Pid
	exited := make(chan struct{})
	go func() {
		_ = cmd.Wait() // the result is in ProcessState
		close(exited)
	}()
	for {
		select {
		case <-orphans:
			tree.scan()
		case <-ctx.Done():
			c.terminate(tree)
			_ = cmd.Process.Kill() // in case the program is not visible in /proc
			<-exited
			return cmd.ProcessState.ExitCode(), nil
		case <-exited:
			code := cmd.ProcessState.ExitCode()
			if code != 0 || len(tree.scan()) > 0 {
				backoff.Sleep(ctx, signalDelay)
			}
			if code < 0 || ctx.Err() != nil {
				c.terminate(tree)
			}
			return code, nil
		}
	}
}

// terminate sends SIGTERM to all processes of the tree, and SIGKILL after killGrace. It returns
// when all of them have exited. It also waits for processes that it is not permitted to signal,
// because a lock must not be released while they run.
func (c *child) terminate(tree *processTree) {
	for _, pid := range tree.scan() {
		if syscall.Kill(pid, syscall.SIGTERM) == syscall.EPERM {
			fmt.Fprintf(c.err, "Warning: not permitted to terminate process %d; waiting for it to exit\n", pid)
		}
		_ = syscall.Kill(pid, syscall.SIGCONT)
	}
	deadline := time.Now().Add(killGrace)
	// A scan is not atomic, and can miss the child of a process that forks and exits during the
	// scan. The tree therefore counts as empty only after two empty scans in a row.
	for {
		running := tree.scan()
		if len(running) == 0 && len(tree.scan()) == 0 {
			return
		}
		if time.Now().After(deadline) {
			for _, pid := range running {
				_ = syscall.Kill(pid, syscall.SIGKILL)
			}
		}
		time.Sleep(exitPoll)
	}
}
