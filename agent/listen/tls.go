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

	"github.com/muster-sd/muster/agent/incident"
	"github.com/muster-sd/muster/agent/internal/tlsconn"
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
// succeeded. Handshakes run concurrently, so a slow or rejected client does not delay others.
type tlsListener struct {
	net.Listener
	cfg            TLS
	ctx            context.Context // canceled by Close
	cancel         context.CancelFunc
	begin          sync.Once
	tasks          sync.WaitGroup
	ready          chan accepted
	handshakeSlots chan struct{} // semaphore that limits concurrent handshakes
	open           tlsconn.Tracker[*tls.Config]
	// limited is set if the underlying listener bounds the number of connections.
	limited bool

	mu     sync.Mutex
	warned time.Time // when a failure was last logged as a warning
}

type accepted struct {
	conn net.Conn
	err  error
}

func secure(l net.Listener, cfg TLS) *tlsListener {
	s := &tlsListener{Listener: l, cfg: cfg, ready: make(chan accepted), handshakeSlots: make(chan struct{}, maxHandshakes)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// secureLimited is like secure, for a listener that already limits its number of connections. A
// connection then takes a handshake slot only after it has sent its first byte, so idle connections
// cannot delay other clients.
func secureLimited(l net.Listener, cfg TLS) *tlsListener {
	s := secure(l, cfg)
	s.limited = true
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
		select {
		case l.handshakeSlots <- struct{}{}:
		case <-l.ctx.Done():
			return
		}
		conn, err := l.Listener.Accept()
		if err != nil {
			<-l.handshakeSlots
			if errors.Is(err, net.ErrClosed) {
				handshakes.Wait()
				l.deliver(accepted{err: err})
				return
			}
			l.deliver(accepted{err: err})
			continue
		}
		handshakes.Go(func() {
			defer func() { <-l.handshakeSlots }()
			if l.limited {
				<-l.handshakeSlots
				conn = l.awaitHello(conn)
				l.handshakeSlots <- struct{}{} // cannot block forever: Close aborts all handshakes
			}
			secure, err := l.handshake(conn)
			if err != nil {
				l.refused(conn.RemoteAddr(), err)
				return
			}
			if !l.deliver(accepted{conn: secure}) {
				_ = secure.Close()
			}
		})
	}
}

// awaitHello waits for the first byte from conn. It returns a connection whose first Read returns
// that byte, or the error that occurred.
func (l *tlsListener) awaitHello(conn net.Conn) net.Conn {
	ctx, cancel := context.WithTimeout(l.ctx, l.cfg.Timeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	c := &peekedConn{countedConn: countedConn{Conn: conn, closed: func() {}}, first: make([]byte, 1)}
	_, c.err = io.ReadFull(conn, c.first)
	if c.err != nil {
		c.err = cmp.Or(ctx.Err(), c.err)
	}
	return c
}

// peekedConn is a connection whose first read has already happened.
type peekedConn struct {
	countedConn
	first []byte
	err   error
}

// Read begins with the result of the first read.
func (c *peekedConn) Read(b []byte) (int, error) {
	if c.err != nil {
		return 0, c.err
	}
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
	l.open.Add(conn, config, func(next *tls.Config) error { return tlsconn.Verify(next, secure.ConnectionState(), established) })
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
