package etcd

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/muster-sd/muster/api/internal/grpcbudget"
)

// http2Start is how the HTTP/2 connection preface begins. No HTTP/1 request begins this way.
const http2Start = "PRI "

// accept accepts connections from l until ctx is done. It passes HTTP/2 connections to rpc, and all
// others to web.
//
// gRPC is not served through net/http with grpc.Server.ServeHTTP, because the scheduling there can
// starve watches.
func (s *server) accept(ctx context.Context, l net.Listener, rpc, web *connQueue) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	tasks.Go(func() {
		<-ctx.Done()
		l.Close()
	})
	for {
		conn, err := l.Accept()
		switch {
		case err == nil:
			tasks.Go(func() { s.route(ctx, conn, rpc, web) })
		case ctx.Err() != nil || errors.Is(err, net.ErrClosed):
			return
		default:
			s.Logger.Warn("cannot accept a connection, will retry", "error", err)
			time.Sleep(acceptRetry)
		}
	}
}

func (s *server) route(ctx context.Context, conn net.Conn, rpc, web *connQueue) {
	waiting, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	keep := context.AfterFunc(waiting, func() { conn.Close() })
	c := &clientConn{Conn: conn, unread: make([]byte, len(http2Start)), denied: s.Port.Denied}
	if _, err := io.ReadFull(conn, c.unread); err != nil || !keep() {
		return // the deferred cancel closes the connection
	}
	c.client = client{Client: grpcbudget.NewClient(conn), address: conn.RemoteAddr().String()}
	if secure, ok := conn.(*tls.Conn); ok {
		c.client.tls = new(secure.ConnectionState())
		c.client.verified = c.client.tls.VerifiedChains
	}
	// Close the connection shortly after shutdown begins. The gRPC server cannot stop while it is
	// still waiting for the rest of a client's HTTP/2 preface.
	c.release = context.AfterFunc(ctx, func() { time.AfterFunc(shutdownGrace, func() { conn.Close() }) })
	queue := web
	if string(c.unread) == http2Start {
		queue = rpc
	}
	select {
	case queue.conns <- c:
	case <-ctx.Done():
		c.Close()
	}
}

// client holds the state of one connection. It poses as the connection's remote address, which is
// how handlers get to it. Handlers also read the TLS state from here: TLS is terminated before gRPC
// and net/http get the connection, so neither knows about it.
type client struct {
	*grpcbudget.Client
	address  string
	tls      *tls.ConnectionState
	verified [][]*x509.Certificate // the verified chains of the client's certificate

	allowance allowance
	// openCalls counts the connection's streams and waiting Lock and Campaign calls. See
	// [server.admitOpenCall].
	openCalls atomic.Int64
}

func (c *client) String() string { return c.address }

func clientOf(ctx context.Context) *client {
	p, _ := peer.FromContext(ctx)
	return p.Addr.(*client)
}

// clientConn is a connection whose first bytes have been inspected.
type clientConn struct {
	net.Conn
	client  client
	unread  []byte
	release func() bool
	denied  func(client string, err error)
}

func (c *clientConn) RemoteAddr() net.Addr { return &c.client }

func (c *clientConn) Read(p []byte) (int, error) {
	if len(c.unread) == 0 {
		n, err := c.Conn.Read(p)
		if exceeded := c.client.allowance.spend(n); exceeded != nil {
			c.denied(c.client.address, exceeded)
			return 0, exceeded
		}
		return n, err
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

func (c *clientConn) Close() error {
	c.release()
	c.client.Closed()
	return c.Conn.Close()
}

// connQueue is a net.Listener that hands the connections from [server.route] to the gRPC or HTTP
// server.
type connQueue struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newConnQueue() *connQueue {
	return &connQueue{conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (q *connQueue) Addr() net.Addr { return &net.TCPAddr{} }

func (q *connQueue) Accept() (net.Conn, error) {
	select {
	case conn := <-q.conns:
		return conn, nil
	case <-q.closed:
		return nil, net.ErrClosed
	}
}

func (q *connQueue) Close() error {
	q.once.Do(func() { close(q.closed) })
	return nil
}
