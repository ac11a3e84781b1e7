package httpconns

import (
	"context"
	"net"
	"net/netip"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/transport/listen"
	"github.com/muster-sd/muster/internal/limit/fair"
)

// Listen returns a listener whose TCP connections belong to the pool. They must be served by a server that
// was passed to [Pool.Manage].
func (p *Pool) Listen(l net.Listener) net.Listener {
	ctx, cancel := context.WithCancel(context.Background())
	return &listener{Listener: l, pool: p, name: l.Addr().String(), ctx: ctx, cancel: cancel}
}

type listener struct {
	net.Listener
	pool   *Pool
	name   string
	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
}

// Accept waits for the next connection, and for room in the pool.
func (l *listener) Accept() (net.Conn, error) {
	socket, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	client := listen.ClientAddr(socket)
	if !client.IsValid() {
		return socket, nil
	}
	c := &conn{Conn: socket, pool: l.pool, client: client, name: client.String() + " " + l.name}
	c.group, c.caller = fair.Of(c.name), fair.Of(c.name, "silent", "")
	if !l.pool.enter(l.ctx, c) {
		_ = socket.Close()
		return nil, net.ErrClosed
	}
	l.pool.config.Files.AwaitEvictions()
	return c, nil
}

// Close closes the listener, but not the connections that it has returned.
func (l *listener) Close() error {
	l.cancel()
	return l.Listener.Close()
}

// conn is a connection in a pool.
type conn struct {
	net.Conn
	pool   *Pool
	client netip.Addr
	// name and group both identify the connection's client address together with its listener. The
	// limit of connections per client applies to each such pair.
	name  string
	group fair.Caller
	// awaitsHeader is true between requests. headerRoom is the number of header bytes that may then
	// be read before more memory must be reserved.
	awaitsHeader atomic.Bool
	headerRoom   atomic.Int64

	// The pool's lock guards the remaining fields.
	caller fair.Caller // the sender of the latest request
	// watchesLock is set if a blocking query on a lock was running when the latest request arrived.
	watchesLock bool
	// release frees the memory that is reserved for the connection. It is nil while the connection
	// exceeds a limit and is kept in the pool's reserve.
	release func()
	// releaseFile removes the connection from [Config.Files]. It is nil whenever release is nil.
	releaseFile                  func()
	item, idleItem, ordinaryItem fair.Item[*conn]
	since                        time.Time                              // when it became idle, or entered the reserve
	waits                        map[*context.CancelCauseFunc]fair.Kind // active blocking requests; several with HTTP/2
	headerCharges                []func()
	closed                       bool
}

// callerOf returns the [fair.Caller] to which a request on c is attributed. Requests are grouped by
// client address, then by kind, and then by token. Each kind of request thus gets its own share of
// the connections that a client may have.
func (c *conn) callerOf(k fair.Kind, token string) fair.Caller {
	if k == fair.LockWatch {
		k = fair.Waiting
	}
	return fair.Of(c.name, strconv.Itoa(int(k)), token)
}

// Close closes the connection, and frees its slot or its place in the reserve. It may be called
// more than once.
func (c *conn) Close() error {
	c.pool.mu.Lock()
	c.pool.forget(c)
	c.pool.mu.Unlock()
	return c.Conn.Close()
}

// CloseWrite shuts down the sending side, if the connection supports that.
func (c *conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// unwrap returns the pool's connection below TLS and other layers, or nil for a Unix socket.
func unwrap(socket net.Conn) *conn {
	for {
		switch c := socket.(type) {
		case *conn:
			return c
		case interface{ NetConn() net.Conn }:
			socket = c.NetConn()
		default:
			return nil
		}
	}
}
