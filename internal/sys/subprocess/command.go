// Package subprocess runs other programs, such as the scripts of health checks and watches. It ends
// each program together with its children, and explains why a program does not start.
package subprocess

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"time"
)

// Command is a program that is run repeatedly on this machine, without a shell. Its runs must not
// overlap.
type Command struct {
	Args []string
	// Env lists environment variables to add to those of this process.
	Env []string
	// Grace is how long the program may keep running after it was asked to terminate because its
	// context is done. If Grace is zero, the program is killed at once.
	Grace time.Duration
	// OrphanGroups are the process groups of earlier runs that may still have
	// processes to reap.
	OrphanGroups []int
}

// Run runs the program and waits for it to exit. When ctx is done, it terminates the program's
// whole process group. It returns the exit code, which is negative if a signal killed the program.
// An error means that the program did not run.
//
// Run does not return while the program's file system hangs, or while the program survives the
// signals, whatever ctx says.
func (c *Command) Run(ctx context.Context, in io.Reader, out, errs io.Writer) (code int, err error) {
	c.OrphanGroups = slices.DeleteFunc(c.OrphanGroups, func(group int) bool { return !reap(group) })
	cmd := exec.CommandContext(ctx, c.Args[0], c.Args[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = in, out, errs
	if len(c.Env) > 0 {
		cmd.Env = append(cmd.Environ(), c.Env...)
	}
	cmd.WaitDelay = max(CommandWait, c.Grace)
	setProcessGroup(cmd, c.Grace > 0)
	setCommandLine(cmd)
	awaitProgram(cmd.Path)
	if err := cmd.Start(); err != nil {
		if cmd.Err == nil && cmd.Path != "" { // the program exists but did not start
			err = startError(cmd.Path, err)
		}
		return 0, err
	}
	group := cmd.Process.Pid
	awaitExit(group)
	err = cmd.Wait()
	if ctx.Err() != nil {
		killGroup(group)
	}
	if reap(group) && len(c.OrphanGroups) < MaxOrphanGroups {
		c.OrphanGroups = append(c.OrphanGroups, group)
	}
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited && !errors.Is(err, exec.ErrWaitDelay) {
		return 0, err
	}
	return cmd.ProcessState.ExitCode(), nil
}

// Shell returns the arguments that run a command line in the shell of [ShellPath], or
// in cmd on Windows.
func Shell(text string) []string {
	if runtime.GOOS == "windows" {
		return []string{"cmd", "/S", "/C", text}
	}
	return []string{ShellPath(), "-c", text}
}

// ShellPath returns $SHELL, or /bin/sh if the variable is empty or names a program that
// only disables logins. systemd sets such a value for service accounts.
func ShellPath() string {
	shell := os.Getenv("SHELL")
	if shell == "" || slices.Contains([]string{"nologin", "false", "true"}, filepath.Base(shell)) {
		return "/bin/sh"
	}
	return shell
}
