package proctest

import (
	"cmp"
	"os/exec"
	"syscall"
)

// bindLifetime makes the kernel kill the command when the test binary exits. That is needed because
// a test timeout skips the cleanup functions. The returned function kills the command, and its
// whole process group if the command has its own group.
func bindLifetime(cmd *exec.Cmd) (kill func()) {
	cmd.SysProcAttr = cmp.Or(cmd.SysProcAttr, new(syscall.SysProcAttr))
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	return func() {
		if cmd.SysProcAttr.Setpgid {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		}
		_ = cmd.Process.Kill() // fails if the process has already exited
	}
}
