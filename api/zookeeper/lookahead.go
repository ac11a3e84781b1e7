package zookeeper

import (
	"errors"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// lookahead is a reader that notices a client's pings and its disconnect while the connection is
// busy with a request or with output. Only a read reveals either. If Read has not been called for
// lookaheadDelay, lookahead therefore reads the socket in the background and buffers the bytes.
// Read, watch and stop must be called from the same goroutine.
type lookahead struct {
	socket io.Reader
	// arrived is called whenever the socket returns bytes. It must not block.
	arrived func()
	// full is true while the buffer has no room for background reads.
	full  atomic.Bool
	timer *time.Timer // starts the background read; nil until watch is called

	mu      sync.Mutex
	changed sync.Cond
	// unread holds the bytes that were read in the background.
	unread []byte
	// reading is true while Read executes, and running is true while the background read executes.
	reading, running bool
}

func newLookahead(socket io.Reader, arrived func()) *lookahead {
	l := &lookahead{socket: socket, arrived: arrived}
	l.changed.L = &l.mu
	return l
}

// watch enables background reads. They call gone if the socket fails or the client disconnects
// between two calls of Read.
func (l *lookahead) watch(gone func(error)) {
	l.timer = time.AfterFunc(lookaheadDelay, func() {
		// Ignore an expired deadline, because the connection may still extend it. If it does not,
		// its next Read fails with the same error.
		if err := l.run(); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			gone(err)
		}
	})
}

// stop prevents further background reads, and must be called only after watch. A background read
// that has already begun ends when the socket is closed.
func (l *lookahead) stop() { l.timer.Stop() }

func (l *lookahead) Read(p []byte) (n int, err error) {
	if l.timer != nil {
		l.timer.Stop()
		defer l.timer.Reset(lookaheadDelay)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reading = true
	for l.running && len(l.unread) == 0 {
		l.changed.Wait()
	}
	if len(l.unread) == 0 {
		n, err = l.readSocket(p)
	} else {
		n = copy(p, l.unread)
		l.unread = l.unread[n:]
		l.full.Store(len(l.unread) >= maxLookaheadBytes)
		if len(l.unread) == 0 {
			l.unread = nil
		}
	}
	l.reading = false
	return n, err
}

// run reads in the background until the socket fails, the buffer is full, or a call of Read is
// waiting for the bytes.
func (l *lookahead) run() (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.running {
		return nil
	}
	l.running = true
	piece := make([]byte, lookaheadPiece)
	for err == nil && !l.reading && !l.full.Load() {
		var n int
		n, err = l.readSocket(piece)
		l.unread = append(l.unread, piece[:n]...)
		l.full.Store(len(l.unread) >= maxLookaheadBytes)
	}
	l.running = false
	l.changed.Signal()
	return err
}

// readSocket reads from the socket. The caller must hold l.mu, which is released during the read.
func (l *lookahead) readSocket(p []byte) (int, error) {
	l.mu.Unlock()
	defer l.mu.Lock()
	n, err := l.socket.Read(p)
	if n > 0 {
		l.arrived()
	}
	return n, err
}
