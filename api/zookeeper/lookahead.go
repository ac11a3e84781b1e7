package zookeeper

import (
	"errors"
	"io"
	"os"
	"sync"
	"time"
)

// lookahead reads from a socket. While its user is busy for long, it reads on in the background, because
// only a read reveals that the client has gone. One goroutine calls Read, watch and stop.
type lookahead struct {
	socket io.Reader
	timer  *time.Timer // nil before watch

	mu      sync.Mutex
	changed sync.Cond
	// unread holds the bytes that were read in the background.
	unread []byte
	// reading is set during Read, and running during run.
	reading, running bool
}

func newLookahead(socket io.Reader) *lookahead {
	l := &lookahead{socket: socket}
	l.changed.L = &l.mu
	return l
}

// watch makes l call gone if the socket fails or ends between two calls of Read.
func (l *lookahead) watch(gone func(error)) {
	l.timer = time.AfterFunc(lookaheadDelay, func() {
		// The user may still extend the deadline. Otherwise its next Read fails too.
		if err := l.run(); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			gone(err)
		}
	})
}

// stop follows watch. A background read that has begun ends when the socket is closed.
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
		if len(l.unread) == 0 {
			l.unread = nil
		}
	}
	l.reading = false
	return n, err
}

// run reads until the socket fails, the buffer is full, or the user waits for the bytes.
func (l *lookahead) run() (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.running {
		return nil
	}
	l.running = true
	piece := make([]byte, lookaheadPiece)
	for err == nil && !l.reading && len(l.unread) < maxLookaheadBytes {
		var n int
		n, err = l.readSocket(piece)
		l.unread = append(l.unread, piece[:n]...)
	}
	l.running = false
	l.changed.Signal()
	return err
}

// readSocket releases mu while it waits.
func (l *lookahead) readSocket(p []byte) (int, error) {
	l.mu.Unlock()
	defer l.mu.Lock()
	return l.socket.Read(p)
}
