package subprocess

import (
	"os/exec"
	"slices"
	"syscall"
)

// setCommandLine makes a command that [Shell] has built pass its text to cmd.exe unchanged. Package
// exec would escape the quotes in that text with backslashes, which cmd.exe does not understand.
// With the flag /S, cmd.exe removes only the outer quotes.
func setCommandLine(cmd *exec.Cmd) {
	if text := cmd.Args[len(cmd.Args)-1]; slices.Equal(cmd.Args, Shell(text)) {
		cmd.SysProcAttr = &syscall.SysProcAttr{CmdLine: `cmd /S /C "` + text + `"`}
	}
}
