package httpconns

import (
	"net"
	"net/http"
	"syscall"
	"time"
)

// textAbandoned is the response to a write that counts as abandoned. Only a client that has
// half-closed its connection and is still waiting will read it.
const textAbandoned = "the write was not executed: the client closed its side of the connection while the request waited for the agent. " +
	"Send it again, and keep the connection open until the response arrives"

type socketKey struct{}

// input describes whether and when a client has closed its sending side of a connection. The zero
// value means that it is still open.
type input struct {
	// gone is set if the client cannot receive a response.
	gone bool
	// waited is the time since the client's last data arrived. closedAfter is the time from that
	// arrival until the client closed its sending side.
	waited, closedAfter time.Duration
}

// isAbandoned reports whether r is a write whose client gave up before the agent read it, as can
// happen while the agent restarts or is paused.
//
// [allowHalfClose] cannot detect this case. It sees the request and the end of the input at the
// same moment, however far apart they arrived.
func isAbandoned(r *http.Request) bool {
	socket, ok := r.Context().Value(socketKey{}).(syscall.RawConn)
	if !ok || !isWrite(r) {
		return false
	}
	return readInput(socket).isAbandoned()
}

// isAbandoned reports whether a client that has closed its sending side has given up on its
// request. A client that closes right after sending (a half-close) may still expect a response. The
// client has given up in any of these cases:
//
//   - It closed its sending side more than halfCloseWindow after the request arrived.
//   - It cannot receive a response, and the request is older than halfCloseWindow.
//   - The request is older than halfCloseGrace.
//
// The kernel reports these times only for TCP, so a request on a Unix socket never counts as
// abandoned. Its client may be a script that never reads responses.
func (in input) isAbandoned() bool {
	return (in.gone && in.waited > halfCloseWindow) || in.waited > halfCloseGrace || in.closedAfter > halfCloseWindow
}

func isWrite(r *http.Request) bool { return r.Method != http.MethodGet && r.Method != http.MethodHead }

// rawSocket unwraps TLS and other layers of a connection, and returns the underlying socket, or nil
// if there is none.
func rawSocket(socket net.Conn) syscall.RawConn {
	for {
		switch c := socket.(type) {
		case *conn:
			socket = c.Conn
		case interface{ NetConn() net.Conn }:
			socket = c.NetConn()
		case syscall.Conn:
			raw, _ := c.SyscallConn() // nil after an error
			return raw
		default:
			return nil
		}
	}
}
