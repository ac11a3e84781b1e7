package consensus

import (
	"errors"
	"net"
	"os"
	"sync/atomic"
	"time"
)

// Raft's network transport gives a whole snapshot one deadline, of hours if it is
// large, and what a server accepts has none at all: a leader that stops in the middle
// of a snapshot would hold up the main loop of Raft here for ever. So the connections
// keep deadlines of their own, for each piece that is written or read.

// callConn is a connection on which this server makes calls.
type callConn struct {
	net.Conn
	// written is how many bytes were written since the last answer, and before how
	// many until then since the one before it: two calls may be under way.
	written atomic.Int64
	before  int64
}

// Write writes pieces, of which each has its deadline.
func (c *callConn) Write(data []byte) (int, error) {
	done := 0
	for done < len(data) {
		_ = c.SetWriteDeadline(time.Now().Add(transportTimeout))
		count, err := c.Conn.Write(data[done:min(done+chunkBytes, len(data))])
		done += count
		c.written.Add(int64(count))
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

// Read waits for an answer, the longer the more was written.
func (c *callConn) Read(data []byte) (int, error) {
	_ = c.SetReadDeadline(time.Now().Add(answerTimeout(c.before + c.written.Load())))
	count, err := c.Conn.Read(data)
	if count > 0 {
		c.before = c.written.Swap(0)
	}
	return count, err
}

// answerTimeout is how long the answer to calls of some bytes may take: they may
// still be on their way when they are written, and are stored before the answer.
func answerTimeout(bytes int64) time.Duration {
	underWay := time.Duration(min(bytes, socketBytes)) * time.Second / slowLink
	return transportTimeout + underWay + time.Duration(bytes)*time.Second/slowDisk
}

// servedConn is a connection on which another server makes calls.
type servedConn struct {
	net.Conn
	// calling is set from the first bytes of a call to its answer. Between calls a
	// connection may rest.
	calling atomic.Bool
}

// Read waits for the next call as long as it takes, and for the rest of one that has
// begun until a deadline, after which the connection is closed.
func (c *servedConn) Read(data []byte) (int, error) {
	var deadline time.Time
	if c.calling.Load() {
		deadline = time.Now().Add(transportTimeout)
	}
	_ = c.SetReadDeadline(deadline)
	count, err := c.Conn.Read(data)
	if count > 0 {
		c.calling.Store(true)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		_ = c.Conn.Close() // Raft reads on, to drop what is left
	}
	return count, err
}

// Write writes an answer.
func (c *servedConn) Write(data []byte) (int, error) {
	c.calling.Store(false)
	_ = c.SetWriteDeadline(time.Now().Add(transportTimeout))
	return c.Conn.Write(data)
}
