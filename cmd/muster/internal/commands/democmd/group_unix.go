//go:build unix

package democmd

import "syscall"

// ownGroup returns attributes that start an agent in its own process group. The agent then gets no
// signals from the terminal, and only the demo process reacts to Ctrl-C.
func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
