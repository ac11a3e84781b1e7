package logging

import (
	"log/slog"
	"sync"
	"time"
)

// PhraseLinesDropped is logged with the number of lines that a slow reader missed. Operators search
// logs for this text, so it must not change.
const PhraseLinesDropped = "Lines were dropped: the client does not keep up"

// queue writes log lines from a separate goroutine, so that a stalled reader cannot block the
// logger. When the queue is full, it drops new lines, and later writes a line that says how many.
type queue struct {
	lines   chan line
	done    chan struct{}
	dropped func(n int) line // builds the line that reports n dropped lines

	mu     sync.Mutex
	closed bool
	missed int // lines dropped and not reported yet
}

type line struct {
	level slog.Level
	text  string
}

// newQueue starts a queue that passes each line to write. After Close, it calls end once the last
// line is written.
func newQueue(write func(line), end func(), dropped func(n int) line) *queue {
	q := &queue{lines: make(chan line, maxQueuedLines), done: make(chan struct{}), dropped: dropped}
	go func() {
		defer close(q.done)
		for l := range q.lines {
			write(l)
		}
		end()
	}()
	return q
}

// put queues a line without blocking. The line is dropped if the queue is full or closed.
func (q *queue) put(l line) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	if q.missed > 0 {
		select {
		case q.lines <- q.dropped(q.missed):
			q.missed = 0
		default:
		}
	}
	select {
	case q.lines <- l:
	default:
		q.missed++
	}
}

// Close waits until the queued lines are written, but not longer than drainLimit. It
// may be called more than once.
func (q *queue) Close() error {
	q.mu.Lock()
	if !q.closed {
		q.closed = true
		close(q.lines)
	}
	q.mu.Unlock()
	limit := time.NewTimer(drainLimit)
	defer limit.Stop()
	select {
	case <-q.done:
	case <-limit.C:
	}
	return nil
}

// droppedLine formats the log line that reports n dropped lines.
func droppedLine(n int, asJSON bool) []byte {
	r := slog.NewRecord(time.Now(), slog.LevelWarn, PhraseLinesDropped, 0)
	r.AddAttrs(slog.Int("lines", n))
	return (&lineHandler{component: rootComponent}).render(r, asJSON)
}
