package runcmd

// A process cannot react to SIGKILL. If "muster lock" were killed, the descendants of its program
// would keep running beside the next holder of the lock. The command therefore starts a guard,
// which is a second process of this binary, and the guard runs the program. If either of the two
// processes is killed, the other one terminates the program and its descendants.
//
// The guard reads from a pipe whose write end only "muster lock" holds, and terminates the program
// when that pipe ends. The pipe ends if "muster lock" closes it, or is killed.

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/sys/subprocess"
)

// guardName is the program name with which the guard is started. It lacks the word "muster", so
// that "pkill -9 -f muster" does not kill both processes.
const guardName = "lock-guard"

// The exit codes of the guard. They avoid 2, with which a Go program exits after a panic.
const (
	guardSucceeded  = 0
	guardFailed     = 1 // the program has failed
	guardNotStarted = 3 // the guard has printed why it could not start the program
)

// The guard starts here instead of in main, so that it also works in a test binary. Its arguments
// are the descriptor of the pipe, and the program's command line.
func init() {
	if len(os.Args) > 2 && os.Args[0] == guardName {
		if pipe, err := strconv.Atoi(os.Args[1]); err == nil {
			os.Exit(guard(pipe, os.Args[2:]))
		}
	}
}

// runGuarded is like run, but also terminates the program and its descendants if this process is
// killed. The exit code shows only whether the program has failed. If no guard can be started, the
// program runs without one.
func (c *child) runGuarded(ctx context.Context) (code int, err error) {
	tree, ok := newProcessTree()
	if !ok || ctx.Err() != nil {
		return c.run(ctx)
	}
	orphans := make(chan os.Signal, 1)
	signal.Notify(orphans, syscall.SIGCHLD)
	defer signal.Stop(orphans)
	cmd, pipe, err := c.startGuard()
	if err != nil {
		return c.run(ctx)
	}
	defer pipe.Close()
	defer context.AfterFunc(ctx, func() {
		pipe.Close()
		_ = cmd.Process.Signal(syscall.SIGCONT) // in case the guard has been stopped
	})()
	tree.child = cmd.Process.Pid
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	for {
		select {
		case <-orphans:
			tree.scan()
		case <-exited:
			switch code = cmd.ProcessState.ExitCode(); code {
			case guardSucceeded, guardFailed:
			case guardNotStarted:
				return 0, cli.ExitStatus(cli.ExitFailed)
			default:
				c.terminate(tree)
			}
			return code, nil
		}
	}
}

// startGuard starts the guard, and returns it with the write end of its pipe.
func (c *child) startGuard() (*exec.Cmd, *os.File, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	defer r.Close()
	cmd := exec.Command("/proc/self/exe")
	cmd.Args = append([]string{guardName, strconv.Itoa(int(r.Fd()))}, c.args...)
	cmd.Env = append(cmd.Environ(), c.env...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = c.in, c.out, c.err
	cmd.WaitDelay = subprocess.CommandWait
	// The guard inherits the pipe under its present number. ExtraFiles would move the pipe to
	// descriptor 3, and replace a file that the user has opened there for the program.
	if _, err = unix.FcntlInt(r.Fd(), unix.F_SETFD, 0); err == nil {
		err = cmd.Start()
	}
	if err != nil {
		w.Close()
		return nil, nil, err
	}
	return cmd, w, nil
}

// guard runs a program until it exits or the pipe ends, and returns the guard's exit code.
func guard(pipe int, args []string) int {
	syscall.CloseOnExec(pipe)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		_, _ = io.Copy(io.Discard, os.NewFile(uintptr(pipe), "pipe"))
		cancel()
	}()
	ignoreJobControl()
	forwardSignals(ctx)
	program := &child{args: args, in: os.Stdin, out: os.Stdout, err: os.Stderr}
	switch code, err := program.run(ctx); {
	case err != nil && ctx.Err() == nil:
		fmt.Fprintf(os.Stderr, "Error: cannot run the command: %s\n", cli.Printable(err.Error()))
		return guardNotStarted
	case err != nil || code != 0:
		return guardFailed
	}
	return guardSucceeded
}

// forwardSignals passes the signals that stop "muster lock" on to the parent of this process. A
// program can then still give up the lock by sending such a signal to its own parent, the guard.
func forwardSignals(ctx context.Context) {
	parent, received := os.Getppid(), make(chan os.Signal, 1)
	signal.Notify(received, append(fatalSignals(), os.Interrupt, syscall.SIGTERM)...)
	go func() {
		s := <-received
		if ctx.Err() == nil { // otherwise the parent may be gone, and its ID in use again
			_ = syscall.Kill(parent, s.(syscall.Signal))
		}
	}()
}
