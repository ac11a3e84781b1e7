package logging

import (
	"cmp"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// PhraseLinesDropped is logged with the number of lines that a slow reader missed. Operators search
// logs for this text, so it must not change.
const PhraseLinesDropped = "Lines were dropped: the client does not keep up"

// Queue stands between the logger and one log destination, so that a destination that stalls cannot
// stop the agent. Its methods are safe for concurrent use.
//
// While the destination keeps up, each caller waits until its line is written. A burst therefore
// cannot overflow the queue, and a crash loses no line that was logged before it. Callers no longer wait
// once the destination has cost them maxWait, whether in one stalled write or in many slow ones. Their
// lines are queued up to maxQueuedBytes. Beyond that, all but the newest lines are dropped, and a line
// with their number takes their place.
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
	// overrun is by how much the recent writes have exceeded lineAllowance in total, up to maxWait.
	// idleSince is when the queue last became empty.
	overrun   time.Duration
	idleSince time.Time

	// hurried is set once Close has given up waiting for all lines.
	hurried atomic.Bool
}

type line struct {
	level slog.Level
	text  string
}

// batch is a series of lines that are written one after the other.
type batch struct {
	lines   []line
	bytes   int
	dropped int       // the number of lines, just before the last lastLines, that did not fit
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

// put queues a line, and drops an older one if the queue is full. It returns a channel that is closed
// when the line's batch is written, and how long the caller should wait for that.
func (q *Queue) put(l line) (written <-chan struct{}, wait time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return nil, 0
	}
	if q.writing == nil {
		q.overrun = max(q.overrun-time.Since(q.idleSince)/pauseShare, 0)
	}
	b, size := q.openBatch(), l.size()
	if oldest := len(b.lines) - lastLines; oldest >= 0 && q.bytes+size > maxQueuedBytes {
		size -= b.lines[oldest].size()
		b.lines = slices.Delete(b.lines, oldest, oldest+1)
		b.dropped++
	}
	b.lines = append(b.lines, l)
	b.bytes, q.bytes = b.bytes+size, q.bytes+size
	q.startWriting()
	return b.written, maxWait - q.overrun - time.Since(q.writing.began)
}

func (l line) size() int { return len(l.text) + lineOverhead }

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
		began := time.Now()
		q.writeBatch(b)
		excess := time.Since(began) - time.Duration(len(b.lines))*lineAllowance
		if b.isLast {
			q.end()
		}
		q.mu.Lock()
		q.bytes -= b.bytes
		q.overrun, q.idleSince = min(max(q.overrun+excess, 0), maxWait), time.Now()
		close(b.written)
		q.writing, q.next = q.next, nil
		b = q.writing
		q.mu.Unlock()
	}
}

// writeBatch writes the lines of b. If the queue is hurried, it drops all but the last ones.
func (q *Queue) writeBatch(b *batch) {
	last := max(len(b.lines)-lastLines, 0)
	written := 0
	for ; written < last && !q.hurried.Load(); written++ {
		q.write(b.lines[written])
	}
	if dropped := b.dropped + last - written; dropped > 0 {
		q.write(q.dropped(dropped))
	}
	for _, l := range b.lines[last:] {
		q.write(l)
	}
}

// Close waits until the queued lines are written. If that takes longer than drainLimit, the destination
// gets only the last lines and the number of the others. Close may be called more than once.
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
		q.hurried.Store(true)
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
