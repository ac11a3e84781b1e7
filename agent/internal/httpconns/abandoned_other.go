//go:build !linux

package httpconns

import "syscall"

// readInput always reports that the client has not closed the connection. The check matters mainly
// on Linux, where systemd keeps the sockets open during a restart.
func readInput(syscall.RawConn) input { return input{} }
