package agent

import (
	"context"
	"io"
	"log"
	"net"
	"net/http"
)

// lentListener lets a temporary HTTP server use a listener before the agent's own. An Accept cannot be canceled
// without closing the socket, so the one that is pending passes to the next server.
type lentListener struct {
	net.Listener
	pending chan accepted // nil unless an Accept is under way
}

type accepted struct {
	conn net.Conn
	err  error
}

// serve runs a temporary server until ctx is done. It must return before the listener is used otherwise.
func (l *lentListener) serve(ctx context.Context, handler http.Handler) {
	server := &http.Server{Handler: handler, ReadTimeout: readHeaderLimit, WriteTimeout: readHeaderLimit, ErrorLog: log.New(io.Discard, "", 0)}
	server.SetKeepAlivesEnabled(false)
	_ = server.Serve(borrower{l, ctx}) // the agent's own server reports a broken listener
	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), minDrain)
	defer cancel()
	if server.Shutdown(limited) != nil {
		_ = server.Close()
	}
}

// Accept returns the result of the pending call first.
func (l *lentListener) Accept() (net.Conn, error) {
	if l.pending == nil {
		return l.Listener.Accept()
	}
	a := <-l.pending
	l.pending = nil
	return a.conn, a.err
}

// StopAccepting passes the call on to a TLS listener, and closes any other.
func (l *lentListener) StopAccepting() {
	if secure, ok := l.Listener.(interface{ StopAccepting() }); ok {
		secure.StopAccepting()
	} else {
		_ = l.Close()
	}
}

// borrower is the temporary server's listener. It ends with ctx, and leaves the socket open.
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
