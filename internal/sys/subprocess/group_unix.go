//go:build unix

package subprocess

import (
	"errors"
	"os/exec"
	"slices"
	"syscall"
	"time"
)

// start starts a program in its own process group. When the command's context is done, the group
// gets SIGTERM if c has a grace period, and SIGKILL otherwise.
//
// The caller must call finish after the program has exited. Its argument says whether to kill the
// remaining descendants.
func (c *Command) start(cmd *exec.Cmd) (finish func(kill bool), err error) {
	c.OrphanGroups = slices.DeleteFunc(c.OrphanGroups, func(group int) bool { return !reap(group) })
	signal := syscall.SIGKILL
	if c.Grace > 0 {
		signal = syscall.SIGTERM
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, signal) }
	awaitProgram(cmd.Path)
	if err := cmd.Start(); err != nil {
		if cmd.Err == nil && cmd.Path != "" { // the program exists but did not start
			err = startError(cmd.Path, err)
		}
		return nil, err
	}
	group := cmd.Process.Pid
	return func(kill bool) {
		if kill {
			killGroup(group)
		}
		if reap(group) && len(c.OrphanGroups) < MaxOrphanGroups {
			c.OrphanGroups = append(c.OrphanGroups, group)
		}
	}, nil
}

// reap collects the exit statuses of the terminated processes in a process group, so that they do
// not remain as zombies. That is needed if the agent is the init process of its container, because
// orphaned processes then become its children. It reports whether other children in the group are
// still running.
func reap(group int) (running bool) {
	for {
		pid, err := syscall.Wait4(-group, nil, syscall.WNOHANG, nil)
		if pid <= 0 && !errors.Is(err, syscall.EINTR) {
			return err == nil
		}
	}
}

// killGroup kills the remaining processes of a process group, and reaps them.
func killGroup(group int) {
	_ = syscall.Kill(-group, syscall.SIGKILL)
	for range reapAttempts {
		if !reap(group) {
			return
		}
		time.Sleep(reapPause)
	}
}
