package logging

import (
	"cmp"
	"io"
	"log/slog"
	"sync"
	"time"
)

// PhraseLinesDropped is logged with the number of lines that a slow reader missed. Operators search
// logs for this text, so it must not change.
const PhraseLinesDropped = "Lines were dropped: the client does not keep up"

// Queue stands between the logger and one log destination, so that a destination that stalls cannot
// stop the agent. Its methods are safe for concurrent use.
//
// While the destination keeps up, each caller waits until its line is written. A burst therefore
// cannot overflow the queue, and a crash loses no line that was logged before it. Once the oldest
// unwritten line is older than maxWait, callers no longer wait. Their lines are queued up to
// maxQueuedBytes, and further lines are dropped. When the destination has caught up, the queue
// writes a line with the number of dropped lines.
type Queue struct {
	name    string
	write   func(line)
	end     func()           // closes the destination
	dropped func(n int) line // builds the line that reports n dropped lines

	mu sync.Mutex
	// writing is the batch that the queue's goroutine is writing. That goroutine exists only while
	// writing is not nil. next collects the lines that arrive meanwhile, and is nil without any.
	writing, next *batch
	bytes         int // the memory that both batches use
	closed        bool
}

type line struct {
	level slog.Level
	text  string
}

// batch is a series of lines that are written one after the other.
type batch struct {
	lines   []line
	bytes   int
	dropped int       // the number of lines that did not fit into the queue
	began   time.Time // when the first line arrived
	isLast  bool      // the destination is closed after this batch
	written chan struct{}
}

// NewQueue returns a queue that writes to w. name identifies w in the result of [Stalled], and
// asJSON is the format of the line that reports dropped lines. Closing the queue does not close w.
func NewQueue(name string, w io.Writer, asJSON bool) *Queue {
	return &Queue{
		name: name,
		// Errors are ignored, because they could only be reported to this very log.
		write:   func(l line) { _, _ = writeLevel(w, l.level, []byte(l.text)) },
		end:     func() {},
		dropped: func(n int) line { return line{slog.LevelWarn, string(droppedLine(n, asJSON))} },
	}
}

// Write writes a message at the info level, because its real level is unknown.
func (q *Queue) Write(b []byte) (int, error) { return q.WriteLevel(slog.LevelInfo, b) }

// WriteLevel writes one message, and waits at most maxWait for the destination. It never fails.
// After Close, it discards the message.
func (q *Queue) WriteLevel(level slog.Level, b []byte) (int, error) {
	if written, wait := q.put(line{level, string(b)}); wait > 0 {
		awaitClose(written, wait)
	}
	return len(b), nil
}

// put queues a line, or counts it as dropped. It returns a channel that is closed when the line's
// batch is written, and how long the caller should wait for that.
func (q *Queue) put(l line) (written <-chan struct{}, wait time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return nil, 0
	}
	b := q.openBatch()
	if size := len(l.text) + lineOverhead; q.bytes+size <= maxQueuedBytes {
		b.lines = append(b.lines, l)
		b.bytes, q.bytes = b.bytes+size, q.bytes+size
	} else {
		b.dropped++
	}
	q.startWriting()
	return b.written, maxWait - time.Since(q.writing.began)
}

// openBatch returns the batch that new lines join. The caller must hold q.mu, and must call
// startWriting when it has filled the batch.
func (q *Queue) openBatch() *batch {
	if q.next == nil {
		q.next = &batch{began: time.Now(), written: make(chan struct{})}
	}
	return q.next
}

// startWriting starts the queue's goroutine unless it is running. The caller must hold q.mu.
func (q *Queue) startWriting() {
	if q.writing == nil {
		q.writing, q.next = q.next, nil
		go q.writeFrom(q.writing)
	}
}

// writeFrom writes b and all later batches.
func (q *Queue) writeFrom(b *batch) {
	for b != nil {
		for _, l := range b.lines {
			q.write(l)
		}
		if b.dropped > 0 {
			q.write(q.dropped(b.dropped))
		}
		if b.isLast {
			q.end()
		}
		q.mu.Lock()
		q.bytes -= b.bytes
		close(b.written)
		q.writing, q.next = q.next, nil
		b = q.writing
		q.mu.Unlock()
	}
}

// Close waits until the queued lines are written, but not longer than drainLimit. It may be called
// more than once.
func (q *Queue) Close() error {
	q.mu.Lock()
	if !q.closed {
		q.closed = true
		q.openBatch().isLast = true
		q.startWriting()
	}
	last := cmp.Or(q.next, q.writing)
	q.mu.Unlock()
	if last != nil {
		awaitClose(last.written, drainLimit)
	}
	return nil
}

// awaitClose waits until done is closed, but not longer than limit.
func awaitClose(done <-chan struct{}, limit time.Duration) {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
	}
}

// isStalled reports whether a line has been waiting for the destination for stalledAfter.
func (q *Queue) isStalled() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.writing != nil && time.Since(q.writing.began) >= stalledAfter
}

// queued is a destination that has a [Queue].
type queued interface{ queue() *Queue }

var _, _ queued = (*Queue)(nil), (*Syslog)(nil)

func (q *Queue) queue() *Queue { return q }

// Stalled returns the names of the destinations of w that have not kept up for several seconds. w
// is a single destination or a result of [Tee]. Only destinations with a [Queue] can be named.
func Stalled(w io.Writer) (names []string) {
	for _, destination := range destinations(w) {
		if d, ok := destination.(queued); ok && d.queue().isStalled() {
			names = append(names, d.queue().name)
		}
	}
	return names
}

// droppedLine formats the log line that reports n dropped lines.
func droppedLine(n int, asJSON bool) []byte {
	r := slog.NewRecord(time.Now(), slog.LevelWarn, PhraseLinesDropped, 0)
	r.AddAttrs(slog.Int("lines", n))
	return (&lineHandler{component: rootComponent}).render(r, asJSON)
}
