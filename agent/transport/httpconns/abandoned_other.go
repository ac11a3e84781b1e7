//go:build !linux

package httpconns

import "syscall"

// readInput always reports that the client has not closed the connection. Detecting abandoned
// requests matters mainly on Linux, where systemd keeps the sockets open while the agent restarts,
// so that requests can queue for a long time.
func readInput(syscall.RawConn) input { return input{} }
