package httpconns

import (
	"net"
	"net/http"
	"syscall"
	"time"
)

// textAbandoned is read only by a client that has closed its sending side and still waits.
const textAbandoned = "the write was not executed: the client closed its side of the connection while the request waited for the agent. " +
	"Send it again, and keep the connection open until the response arrives"

type socketKey struct{}

// input describes the end of a connection's input. The zero value is an open input.
type input struct {
	// gone is set if the client cannot receive a response.
	gone bool
	// waited is the time since the last data arrived, and closedAfter the time from then until the input ended.
	waited, closedAfter time.Duration
}

// isAbandoned reports whether r is a write whose client gave up before the agent read it, as during a restart or a pause.
// [allowHalfClose] cannot tell: it sees the request and the end of the input together, however far apart they arrived.
func isAbandoned(r *http.Request) bool {
	socket, ok := r.Context().Value(socketKey{}).(syscall.RawConn)
	if !ok || !isWrite(r) {
		return false
	}
	return readInput(socket).isAbandoned()
}

// isAbandoned applies the rules for a half-close to the kernel's times. A Unix socket has none, and
// its client may be a script that never reads responses.
func (in input) isAbandoned() bool {
	return (in.gone && in.waited > halfCloseWindow) || in.waited > halfCloseGrace || in.closedAfter > halfCloseWindow
}

func isWrite(r *http.Request) bool { return r.Method != http.MethodGet && r.Method != http.MethodHead }

// rawSocket returns the socket below all layers of a connection, or nil if it has none.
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
