// Package subprocess runs other programs, such as the scripts of health checks and watches. It ends
// each program together with its children, and explains why a program does not start.
package subprocess

import (
	"context"
	"errors"
	"io"
	"os/exec"
	"time"
)

// Command is a program that is run repeatedly on this machine, without a shell. Its runs must not
// overlap.
type Command struct {
	Args []string
	// Env lists environment variables to add to those of this process.
	Env []string
	// Grace is how long the program may keep running after it was asked to terminate because its
	// context is done. If Grace is zero, or on Windows, the program is killed at once.
	Grace time.Duration
	// OrphanGroups are the process groups of earlier runs that may still have
	// processes to reap.
	OrphanGroups []int
}

// Run runs the program and waits for it to exit. When ctx is done, it terminates the program's
// whole process group, or its job object on Windows. It returns the exit code, which is negative if
// a signal killed the program. An error means that the program did not run.
//
// Run does not return while the program's file system hangs, or while the program survives the
// signals, whatever ctx says.
func (c *Command) Run(ctx context.Context, in io.Reader, out, errs io.Writer) (code int, err error) {
	cmd := exec.CommandContext(ctx, c.Args[0], c.Args[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = in, out, errs
	if len(c.Env) > 0 {
		cmd.Env = append(cmd.Environ(), c.Env...)
	}
	cmd.WaitDelay = max(CommandWait, c.Grace)
	finish, err := c.start(cmd)
	if err != nil {
		return 0, err
	}
	awaitExit(cmd.Process.Pid)
	err = cmd.Wait()
	finish(ctx.Err() != nil)
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited && !errors.Is(err, exec.ErrWaitDelay) {
		return 0, err
	}
	return cmd.ProcessState.ExitCode(), nil
}
