//go:build !linux

package proctest

import (
	"os"
	"os/exec"
)

// bindLifetime returns a function that kills the command, and its whole process group if the
// command has its own group.
func bindLifetime(cmd *exec.Cmd) (kill func()) {
	return func() {
		if group, err := os.FindProcess(-cmd.Process.Pid); err == nil && cmd.SysProcAttr != nil {
			_ = group.Kill()
		}
		_ = cmd.Process.Kill() // fails if the process has already exited
	}
}
