package rpc

import (
	"net"
	"syscall"
	"unsafe"
)

// unacked returns how many bytes written to conn the peer's host has not acknowledged yet. For a
// TLS connection, it examines the underlying socket. It returns zero if conn is not a socket.
func unacked(conn net.Conn) int {
	if under, ok := conn.(interface{ NetConn() net.Conn }); ok {
		conn = under.NetConn()
	}
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return 0
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return 0
	}
	var n int32
	if raw.Control(func(fd uintptr) {
		if _, _, failed := syscall.Syscall(syscall.SYS_IOCTL, fd, syscall.TIOCOUTQ, uintptr(unsafe.Pointer(&n))); failed != 0 {
			n = 0
		}
	}) != nil {
		return 0
	}
	return int(n)
}
