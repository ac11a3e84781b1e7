package agent

import (
	"context"
	"io"
	"log"
	"net"
	"net/http"
)

// lentListener lets a temporary HTTP server use a listener before the agent's regular HTTP server
// does. A call to Accept cannot be canceled without closing the socket. When the temporary server
// stops, its pending Accept therefore keeps running, and the regular server receives the result.
type lentListener struct {
	net.Listener
	pending chan accepted // nil unless an Accept is under way
}

type accepted struct {
	conn net.Conn
	err  error
}

// serve runs a temporary HTTP server on the listener until ctx is done. Nothing else may use the
// listener until serve has returned.
func (l *lentListener) serve(ctx context.Context, handler http.Handler) {
	server := &http.Server{Handler: handler, ReadTimeout: readHeaderLimit, WriteTimeout: readHeaderLimit, ErrorLog: log.New(io.Discard, "", 0)}
	server.SetKeepAlivesEnabled(false)
	_ = server.Serve(borrower{l, ctx}) // the regular server reports listener errors later
	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), minDrain)
	defer cancel()
	if server.Shutdown(limited) != nil {
		_ = server.Close()
	}
}

// Accept returns the next connection. If the temporary server has left a call to Accept pending, it
// returns the result of that call.
func (l *lentListener) Accept() (net.Conn, error) {
	if l.pending == nil {
		return l.Listener.Accept()
	}
	a := <-l.pending
	l.pending = nil
	return a.conn, a.err
}

// The HTTP server finds this method by a type assertion.
var _ interface{ StopAccepting() } = (*lentListener)(nil)

// StopAccepting stops new connections. It calls the method of the same name if the wrapped listener
// has one, as TLS listeners do, and otherwise closes the listener.
func (l *lentListener) StopAccepting() {
	if secure, ok := l.Listener.(interface{ StopAccepting() }); ok {
		secure.StopAccepting()
	} else {
		_ = l.Close()
	}
}

// borrower wraps a [lentListener] for the temporary HTTP server that runs before the agent's
// regular one. Its Accept fails once ctx is done, and its Close leaves the socket open for the
// regular server.
type borrower struct {
	*lentListener
	ctx context.Context
}

func (b borrower) Accept() (net.Conn, error) {
	if b.pending == nil {
		pending := make(chan accepted, 1)
		b.pending = pending
		go func() {
			conn, err := b.Listener.Accept()
			pending <- accepted{conn, err}
		}()
	}
	select {
	case a := <-b.pending:
		b.pending = nil
		return a.conn, a.err
	case <-b.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (borrower) Close() error { return nil }
