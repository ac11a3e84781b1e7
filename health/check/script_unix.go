//go:build unix

package check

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

// setProcessGroup gives a command its own process group, which is killed when the
// command's context ends, or asked to end if it has time for that.
func setProcessGroup(cmd *exec.Cmd, gently bool) {
	signal := syscall.SIGKILL
	if gently {
		signal = syscall.SIGTERM
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, signal) }
}

// reap reaps the ended processes of a group. Orphans become children of this process
// if it is the init process of its container. reap reports whether other processes
// of the group still run.
func reap(group int) (running bool) {
	for {
		pid, err := syscall.Wait4(-group, nil, syscall.WNOHANG, nil)
		if pid <= 0 && !errors.Is(err, syscall.EINTR) {
			return err == nil
		}
	}
}

// killGroup kills what is left of a group, and reaps it.
func killGroup(group int) {
	_ = syscall.Kill(-group, syscall.SIGKILL)
	for range reapAttempts {
		if !reap(group) {
			return
		}
		time.Sleep(reapPause)
	}
}
