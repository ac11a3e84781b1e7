//go:build !linux

package httpconns

import "syscall"

// readInput reports an open input. Only on Linux does a service manager hold the sockets during a restart.
func readInput(syscall.RawConn) input { return input{} }
