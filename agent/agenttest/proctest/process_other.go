//go:build !linux

package proctest

import (
	"os"
	"os/exec"
)

// bindLifetime returns a function that kills a command, with its process group if it has its own.
func bindLifetime(cmd *exec.Cmd) (kill func()) {
	return func() {
		if group, err := os.FindProcess(-cmd.Process.Pid); err == nil && cmd.SysProcAttr != nil {
			_ = group.Kill()
		}
		_ = cmd.Process.Kill() // it may have exited
	}
}
