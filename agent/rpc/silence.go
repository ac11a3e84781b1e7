package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc/mem"

	"github.com/muster-sd/muster/agent/errno"
)

// A process that was stopped, or a machine that hangs, keeps its connections and
// answers nothing. So while calls wait for a server from which nothing comes in, the
// client pings it: gRPC answers a ping whatever the handlers wait for, a slow disk for
// example. If the server does not answer in time, it is silent: the client closes the
// connection, which ends the calls on it, and further calls fail before they are sent,
// until the server takes a new connection.

// Silence is in the chain of the error of a call that ended, or did not begin, because
// the server answered nothing. The call is [Lost] or [Unsent].
type Silence struct {
	// To is the server's node ID.
	To string
	// For is how long at least nothing had come from it.
	For time.Duration
}

// Error names the server and the time.
func (s *Silence) Error() string {
	return fmt.Sprintf("server %q has been unresponsive for %v", s.To, s.For.Round(100*time.Millisecond))
}

// countingConn is a connection that counts how often something came in.
type countingConn struct {
	net.Conn
	reads atomic.Uint64
}

// Read reads from the connection.
func (c *countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.reads.Add(1)
	}
	return n, err
}

// monitor looks after a connection while calls wait on it, and closes it when its
// server is silent. It counts looks and not the time, so that an agent that was itself
// stopped takes no server for dead.
func (c *Client) monitor(to string, conn *clientConn) {
	look := time.NewTicker(silenceCheckInterval * time.Duration(c.TimeoutFactor()))
	defer look.Stop()
	heard, since := conn.raw.reads.Load(), time.Now()
	pinged := false
	var unanswered, stuck, behind int
	for {
		select {
		case <-look.C:
		case <-c.ctx.Done():
			return
		}
		if now := conn.raw.reads.Load(); now != heard {
			heard, since, pinged, unanswered, stuck, behind = now, time.Now(), false, 0, 0, 0
			if c.endMonitor(conn) {
				return
			}
			continue
		}
		if !pinged {
			if c.endMonitor(conn) {
				return
			}
			pinged = true
			c.tasks.Go(func() { _ = c.ping(conn) })
			continue
		}
		// The server cannot have answered what has not come to its machine.
		switch now := unacked(conn.raw.Conn); {
		case now == 0:
			unanswered, stuck, behind = unanswered+1, 0, 0
		case now < behind:
			stuck, behind = 0, now
		default:
			stuck, behind = stuck+1, now
		}
		if unanswered >= silenceChecks || stuck >= stuckChecks {
			c.closeSilent(to, conn, since)
			return
		}
	}
}

// endMonitor reports whether nobody waits on a connection, and then lets the next call
// start another monitor.
func (c *Client) endMonitor(conn *clientConn) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if conn.monitoredCalls > 0 && !conn.retired {
		return false
	}
	conn.hasMonitor = false
	return true
}

// ping makes a server send something. The error does not matter: a server that does
// not know the method answers, too.
func (c *Client) ping(conn *clientConn) error {
	ctx, cancel := context.WithTimeout(c.ctx, KeepaliveTimeout)
	defer cancel()
	var in message
	defer in.free()
	return conn.grpc.Invoke(ctx, pingMethod, mem.BufferSlice{}, &in)
}

// closeSilent closes a connection whose server answered nothing since a time, and has
// calls fail until another one is there.
func (c *Client) closeSilent(to string, conn *clientConn, since time.Time) {
	c.cfg.Logger.Debug("closing the connection to an unresponsive server", "to", to, "for", time.Since(since))
	conn.silentSince.Store(&since)
	c.mu.Lock()
	if l := c.conns[conn]; l != nil && l.conn == conn {
		l.silentSince = since
	}
	c.mu.Unlock()
	c.retire(conn)
	_ = conn.grpc.Close()
}

// breakCause says in words what broke a connection.
func breakCause(err error) string {
	switch {
	case errors.Is(err, net.ErrClosed), errors.Is(err, io.ErrClosedPipe):
		return "this agent closed it, usually because the server was marked as failed"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "the server closed it"
	case errno.Is(err, syscall.ECONNRESET), errno.Is(err, syscall.EPIPE):
		return "the server reset it"
	case errors.Is(err, os.ErrDeadlineExceeded), errno.Is(err, syscall.ETIMEDOUT):
		return "it timed out"
	case errno.Is(err, syscall.EHOSTUNREACH), errno.Is(err, syscall.ENETUNREACH):
		return "the server is unreachable"
	}
	return err.Error()
}

// breakCauseOfText is breakCause for what the library says of a connection.
func breakCauseOfText(text string) string {
	for _, known := range []struct{ part, words string }{
		{"use of closed network connection", breakCause(net.ErrClosed)},
		{"client connection is closing", breakCause(net.ErrClosed)},
		{"connection reset", breakCause(syscall.ECONNRESET)},
		{"broken pipe", breakCause(syscall.EPIPE)},
		{"keepalive", breakCause(os.ErrDeadlineExceeded)},
		{"i/o timeout", breakCause(os.ErrDeadlineExceeded)},
		{"connection timed out", breakCause(syscall.ETIMEDOUT)},
		{"no route to host", breakCause(syscall.EHOSTUNREACH)},
		{"network is unreachable", breakCause(syscall.ENETUNREACH)},
		{"EOF", breakCause(io.EOF)},
	} {
		if errno.Mentions(text, known.part) {
			return known.words
		}
	}
	return text
}
