package listen

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/internal/incident"
)

// TLS holds the TLS settings of a listener.
type TLS struct {
	// Config returns the current TLS configuration. When it changes, open connections that the new
	// configuration would reject are closed.
	Config func() *tls.Config
	// Timeout is how long a handshake may take.
	Timeout time.Duration
	// Logger receives a message for each failed handshake.
	Logger *slog.Logger
}

// tlsListener wraps a listener, and returns connections only after their TLS handshake has
// succeeded. A connection takes a handshake slot once it has sent its first byte. One client
// address can hold only some of the slots, so its stalled handshakes delay only its own
// connections. Stalled handshakes from several addresses can still take all slots until they time
// out.
type tlsListener struct {
	net.Listener
	cfg            TLS
	ctx            context.Context // canceled by Close
	cancel         context.CancelFunc
	begin          sync.Once
	tasks          sync.WaitGroup
	ready          chan accepted
	handshakeSlots chan struct{} // semaphore that limits concurrent handshakes
	clientSlots    clientSlots
	open           TLSTracker[*tls.Config]

	mu     sync.Mutex
	warned time.Time // when a failure was last logged as a warning
}

type accepted struct {
	conn net.Conn
	err  error
}

// secure adds TLS to l. The listener l must limit its open connections, because connections that
// are silent or wait for a handshake slot have no other limit.
func secure(l net.Listener, cfg TLS) *tlsListener {
	s := &tlsListener{Listener: l, cfg: cfg, ready: make(chan accepted), handshakeSlots: make(chan struct{}, maxHandshakes)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Accept returns the next connection, which is a [tls.Conn].
func (l *tlsListener) Accept() (net.Conn, error) {
	l.begin.Do(func() {
		l.tasks.Go(l.run)
		l.tasks.Go(func() { l.open.Run(l.ctx, l.cfg.Config, l.cfg.Logger) })
	})
	select {
	case a := <-l.ready:
		return a.conn, a.err
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close closes the listener, and the connections whose handshake is under way. It may be
// called more than once.
func (l *tlsListener) Close() error {
	l.cancel()
	err := l.Listener.Close()
	l.tasks.Wait()
	return err
}

// The HTTP and DNS servers find this method by a type assertion.
var _ interface{ StopAccepting() } = (*tlsListener)(nil)

// StopAccepting closes the socket, but lets the handshakes in progress finish for a short time. Accept returns
// their connections, and then [net.ErrClosed].
func (l *tlsListener) StopAccepting() {
	_ = l.Listener.Close()
	time.AfterFunc(handshakeGrace, l.cancel)
}

func (l *tlsListener) run() {
	var handshakes sync.WaitGroup
	defer handshakes.Wait()
	for {
		// Accept no connection while maxHandshakes handshakes are in progress. New connections then
		// wait in the kernel's backlog, where they do not count against the connection limits.
		select {
		case l.handshakeSlots <- struct{}{}:
			<-l.handshakeSlots
		case <-l.ctx.Done():
			return
		}
		conn, err := l.Listener.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				handshakes.Wait()
				l.deliver(accepted{err: err})
				return
			}
			l.deliver(accepted{err: err})
			continue
		}
		handshakes.Go(func() { l.establish(conn) })
		// Accept a burst from a healthy proxy no faster than its handshakes finish. The waiting
		// connections would otherwise exceed the proxy's connection limit, and be refused.
		l.clientSlots.awaitProgress(ClientAddr(conn))
	}
}

// establish performs the TLS handshake of conn as soon as the limits on concurrent handshakes
// allow, and passes the connection to Accept. That wait cannot last forever, because every
// handshake has a timeout, and Close aborts all handshakes.
func (l *tlsListener) establish(conn net.Conn) {
	first, err := l.awaitHello(conn)
	if err != nil {
		_ = conn.Close()
		l.refused(conn.RemoteAddr(), certs.Explain(err))
		return
	}
	release := l.clientSlots.take(ClientAddr(conn))
	l.handshakeSlots <- struct{}{}
	defer func() { <-l.handshakeSlots }()
	secure, err := l.handshake(&peekedConn{Conn: conn, closed: func() {}, first: first})
	defer release(err == nil)
	if err != nil {
		l.refused(conn.RemoteAddr(), err)
		return
	}
	if !l.deliver(accepted{conn: secure}) {
		_ = secure.Close()
	}
}

// awaitHello waits for the first byte from conn, and returns it.
func (l *tlsListener) awaitHello(conn net.Conn) ([]byte, error) {
	ctx, cancel := context.WithTimeout(l.ctx, l.cfg.Timeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	first := make([]byte, 1)
	if _, err := io.ReadFull(conn, first); err != nil {
		return nil, cmp.Or(ctx.Err(), err)
	}
	return first, nil
}

// peekedConn is a connection from which the bytes in first have already been read.
type peekedConn struct {
	countedConn
	first []byte
}

// Read returns the bytes that were already read, and then continues with the connection.
func (c *peekedConn) Read(b []byte) (int, error) {
	if len(c.first) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.first)
	c.first = c.first[n:]
	return n, nil
}

func (l *tlsListener) handshake(conn net.Conn) (*tls.Conn, error) {
	ctx, cancel := context.WithTimeout(l.ctx, l.cfg.Timeout)
	defer cancel()
	config := l.cfg.Config()
	secure, err := Handshake(ctx, AfterClose(conn, func() { l.open.Remove(conn) }), config)
	if err != nil {
		return nil, err
	}
	established := time.Now()
	l.open.Add(conn, config, func(next *tls.Config) error { return VerifyTLS(next, secure.ConnectionState(), established) })
	return secure, nil
}

// deliver passes a to a caller of Accept. It returns false if the listener is closed first.
func (l *tlsListener) deliver(a accepted) bool {
	select {
	case l.ready <- a:
		return true
	case <-l.ctx.Done():
		return false
	}
}

// refused logs a failed handshake. It logs a warning at most once per refusalLogInterval, and other
// failures at the debug level.
func (l *tlsListener) refused(from net.Addr, err error) {
	if errors.Is(err, io.EOF) || l.ctx.Err() != nil {
		return // probably a port probe, or the listener is closing
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	level := slog.LevelDebug
	if time.Since(l.warned) >= refusalLogInterval {
		level, l.warned = slog.LevelWarn, time.Now()
	}
	l.cfg.Logger.Log(l.ctx, level, "a TLS connection failed", "from", from.String(), "error", err, incident.TLSClient.Attr())
}
