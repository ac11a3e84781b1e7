package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/mem"

	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/sys/errno"
)

// This file detects unresponsive servers. A stopped process or a hung machine keeps its connections
// open, but sends nothing. While calls wait for a server that sends nothing, the client therefore
// pings it. A running server replies to the ping even if its handlers are blocked, for example on a
// slow disk. If there is no reply in time, the client closes the connection, which fails the calls
// on it. Further calls fail without being sent, until the server accepts a new connection.
// Connections that carry only blocking queries are not monitored.

// Silence is wrapped by the error of a call that failed because its server was unresponsive. That
// error is also [Lost] or [Unsent].
type Silence struct {
	// To is the server's node ID.
	To string
	// For is a lower bound for how long the server had sent nothing.
	For time.Duration
}

// Error names the server, and says how long it has been unresponsive.
func (s *Silence) Error() string {
	return fmt.Sprintf("server %q has been unresponsive for %v", s.To, s.For.Round(100*time.Millisecond))
}

// countingConn is a connection that counts the reads that have returned data.
type countingConn struct {
	net.Conn
	reads     atomic.Uint64
	roundTrip time.Duration // measured by the dial
}

// Read reads from the connection.
func (c *countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.reads.Add(1)
	}
	return n, err
}

// monitor checks a connection while calls wait for a prompt reply on it, and closes the connection
// if the server is unresponsive. It counts its checks instead of measuring elapsed time, so that an
// agent that was itself paused does not mistake the server for dead.
func (c *Client) monitor(to string, conn *clientConn) {
	interval := silenceCheckInterval * time.Duration(c.TimeoutFactor())
	heard, since := conn.raw.reads.Load(), time.Now()
	pinged := false
	var unanswered, stuck, behind int
	inTransit := 0 // the checks that remain of the ping's round trip
	for range loop.Ticks(c.ctx, interval) {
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
			pinged, inTransit = true, int(conn.raw.roundTrip/interval)
			c.tasks.Go(func() { _ = c.ping(conn) })
			continue
		}
		// The server cannot reply to a ping that has not reached its host, so checks with
		// unacknowledged data count toward a separate, longer limit.
		switch now := unacked(conn.raw.Conn); {
		case now == 0 && inTransit > 0:
			stuck, behind = 0, 0
		case now == 0:
			unanswered, stuck, behind = unanswered+1, 0, 0
		case now < behind:
			stuck, behind = 0, now
		default:
			stuck, behind = stuck+1, now
		}
		inTransit--
		if unanswered >= silenceChecks || stuck >= stuckChecks {
			c.closeSilent(to, conn, since)
			return
		}
	}
}

// endMonitor reports whether the monitor of conn should stop, because no call needs it or the
// connection is retired. If so, it lets the next call start a new monitor.
func (c *Client) endMonitor(conn *clientConn) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if conn.monitoredCalls > 0 && !conn.retired {
		return false
	}
	conn.hasMonitor = false
	return true
}

// ping makes a server send some data. The result does not matter, because even a server that does
// not know the method replies with an error.
func (c *Client) ping(conn *clientConn) error {
	ctx, cancel := context.WithTimeout(c.ctx, KeepaliveTimeout)
	defer cancel()
	return conn.ping(ctx)
}

func (conn *clientConn) ping(ctx context.Context) error {
	var in message
	defer in.free()
	return conn.grpc.Invoke(ctx, pingMethod, mem.BufferSlice{}, &in)
}

// closeSilent closes a connection whose server has sent nothing since the given time. Calls to that
// server then fail immediately until a new connection is established.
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

// breakCause describes why a connection broke, for error messages.
func breakCause(err error) string {
	switch {
	case errors.Is(err, net.ErrClosed), errors.Is(err, io.ErrClosedPipe):
		return "this agent closed it, usually because the server was marked as failed"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "the server closed it"
	case errors.Is(err, errno.Reset), errors.Is(err, errno.BrokenConnection):
		return "the server reset it"
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, errno.TimedOut):
		return "it timed out"
	case errors.Is(err, errno.HostUnreachable), errors.Is(err, errno.NetworkUnreachable):
		return "the server is unreachable"
	}
	return err.Error()
}

// breakCauseOfText is like [breakCause], but takes the text of a gRPC error.
func breakCauseOfText(text string) string {
	for _, known := range []struct{ part, words string }{
		{"use of closed network connection", breakCause(net.ErrClosed)},
		{"client connection is closing", breakCause(net.ErrClosed)},
		{errno.Reset.Error(), breakCause(errno.Reset)},
		{errno.BrokenConnection.Error(), breakCause(errno.BrokenConnection)},
		{"keepalive", breakCause(os.ErrDeadlineExceeded)},
		{"i/o timeout", breakCause(os.ErrDeadlineExceeded)},
		{errno.TimedOut.Error(), breakCause(errno.TimedOut)},
		{errno.HostUnreachable.Error(), breakCause(errno.HostUnreachable)},
		{errno.NetworkUnreachable.Error(), breakCause(errno.NetworkUnreachable)},
		{"EOF", breakCause(io.EOF)},
	} {
		if strings.Contains(text, known.part) {
			return known.words
		}
	}
	return text
}
