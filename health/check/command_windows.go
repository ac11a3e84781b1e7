package check

import (
	"os/exec"
	"slices"
	"syscall"
)

// setCommandLine passes the text of [Shell] as it is. Package exec would escape its quotes with
// backslashes, which cmd does not understand. With /S, cmd removes only the outer quotes.
func setCommandLine(cmd *exec.Cmd) {
	if text := cmd.Args[len(cmd.Args)-1]; slices.Equal(cmd.Args, Shell(text)) {
		cmd.SysProcAttr = &syscall.SysProcAttr{CmdLine: `cmd /S /C "` + text + `"`}
	}
}
