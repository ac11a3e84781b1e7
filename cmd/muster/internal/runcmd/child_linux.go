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

	"github.com/muster-sd/muster/health/check"
)

const (
	// signalDelay is how long a signal sent to the whole process group may take to cancel the
	// context after it has already ended the child.
	signalDelay = 200 * time.Millisecond
	// exitPoll is the interval between checks for remaining descendants.
	exitPoll = 20 * time.Millisecond
)

// run keeps the program in this process group, so that it can use the terminal and receives the
// signals sent to the job. Descendants are found by ancestry instead, which includes those that
// create their own group or session, as timeout(1) and setsid(1) do.
//
// Background processes survive a normal exit of the program: it may have started a daemon.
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

	runtime.LockOSThread() // Pdeathsig is tied to the thread that starts the process
	defer runtime.UnlockOSThread()
	cmd := exec.Command(c.args[0], c.args[1:]...)
	cmd.Env = append(cmd.Environ(), c.env...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = c.in, c.out, c.err
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.WaitDelay = check.CommandWait
	if cmd.Start() != nil {
		return c.runInGroup(ctx) // fails too, and names causes such as CRLF in a #! line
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
			_ = cmd.Process.Kill() // in case /proc hides it
			<-exited
			return cmd.ProcessState.ExitCode(), nil
		case <-exited:
			code := cmd.ProcessState.ExitCode()
			if code != 0 || len(tree.scan()) > 0 {
				select {
				case <-ctx.Done():
				case <-time.After(signalDelay):
				}
			}
			if code < 0 || ctx.Err() != nil {
				c.terminate(tree)
			}
			return code, nil
		}
	}
}

// terminate returns when all processes of the tree have exited. It also waits for those that it
// may not signal, because a lock must not be released while they run.
func (c *child) terminate(tree *processTree) {
	for _, pid := range tree.scan() {
		if syscall.Kill(pid, syscall.SIGTERM) == syscall.EPERM {
			fmt.Fprintf(c.err, "Warning: not permitted to terminate process %d; waiting for it to exit\n", pid)
		}
		_ = syscall.Kill(pid, syscall.SIGCONT)
	}
	deadline := time.Now().Add(killGrace)
	// A scan is not atomic: it misses a process that forks and exits meanwhile, so scan twice.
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
