//go:build unix

package subprocess

import (
	"errors"
	"os/exec"
	"syscall"
	"time"
)

// Number of attempts to reap a killed process group, and the delay between them.
// Processes normally end much sooner.
const (
	reapAttempts = 20
	reapPause    = 5 * time.Millisecond
)

// setProcessGroup gives a command its own process group. When the command's context is done, the
// group gets SIGTERM if gently is set, and SIGKILL otherwise.
func setProcessGroup(cmd *exec.Cmd, gently bool) {
	signal := syscall.SIGKILL
	if gently {
		signal = syscall.SIGTERM
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, signal) }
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
