// Package tcpreset ends TCP connections without delivering their buffered output.
package tcpreset

import "net"

// Reset closes the TCP socket under conn's wrappers, and discards the output that the kernel has
// not delivered yet. The peer gets a TCP reset. Unlike Close on a TLS connection, Reset never waits
// for the peer. It does nothing if conn is not based on a TCP socket.
//
// The caller must still close conn, so that the wrappers release their resources.
func Reset(conn net.Conn) {
	if socket := Socket(conn); socket != nil {
		_, _ = socket.SetLinger(0), socket.Close()
	}
}

// Socket returns the TCP socket under conn's wrappers, or nil if there is none.
func Socket(conn net.Conn) *net.TCPConn {
	switch c := conn.(type) {
	case *net.TCPConn:
		return c
	case interface{ NetConn() net.Conn }:
		return Socket(c.NetConn())
	}
	return nil
}
