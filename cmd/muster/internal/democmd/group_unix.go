//go:build unix

package democmd

import "syscall"

// ownGroup keeps the terminal's signals from an agent, so that only the demo reacts to Ctrl-C.
func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
