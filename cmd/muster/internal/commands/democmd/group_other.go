//go:build !unix

package democmd

import "syscall"

// ownGroup returns nil: on this platform, the agents receive Ctrl-C too.
func ownGroup() *syscall.SysProcAttr { return nil }
