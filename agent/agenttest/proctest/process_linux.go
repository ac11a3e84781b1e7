package proctest

import (
	"cmp"
	"os/exec"
	"syscall"
)

// bindLifetime makes a command die with the test binary, since a test timeout skips the cleanups.
// The returned function kills it, with its process group if it has its own.
func bindLifetime(cmd *exec.Cmd) (kill func()) {
	cmd.SysProcAttr = cmp.Or(cmd.SysProcAttr, new(syscall.SysProcAttr))
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	return func() {
		if cmd.SysProcAttr.Setpgid {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		}
		_ = cmd.Process.Kill() // it may have exited
	}
}
