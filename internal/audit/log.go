// Package audit writes the audit log: one JSON object per line for each write, denial, login and read
// of secrets. Front ends describe their requests, and a single goroutine writes the lines, so a slow or
// full disk loses records but delays no request.
package audit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/muster-sd/muster/internal/loop"
)

// Config configures a [Log].
type Config struct {
	// File receives the log in whole lines. If a write fails, the byte count that it returns must
	// include only the complete lines that were stored.
	File           io.WriteCloser
	ExcludeRoutine bool
	// Agent is the node name in each line.
	Agent string
	// ReadPrefixes selects the KV keys, etcd keys and znodes whose reads are recorded.
	ReadPrefixes []string
	// Tokens finds the accessor ID of a token, or "". It is nil if ACLs are disabled.
	Tokens interface {
		Accessor(ctx context.Context, token string) string
	}
	Logger *slog.Logger
}

// Log is an audit log. It is safe for concurrent use. A nil Log records nothing.
type Log struct {
	config     Config
	wake       chan struct{}
	stop, done chan struct{}
	warnings   rate.Sometimes
	lookups    *semaphore.Weighted
	// open is the context of the background lookups of accessor IDs. Close cancels it by calling
	// endLookups.
	open       context.Context
	endLookups context.CancelFunc
	// expired is a context that is already canceled. A lookup with this context returns a cached
	// result or fails, but never waits.
	expired context.Context

	mu    sync.Mutex
	queue []byte
	// lost counts all lost lines. reported counts the lost lines for which a notice has been
	// written to the file.
	lost, reported uint64
	// cause is the error that most recently made the log lose lines.
	cause error
}

var errQueueFull = fmt.Errorf("more than %d bytes of records are waiting for the disk", maxQueueBytes)

// New starts a log, which must be closed.
func New(c Config) *Log {
	l := &Log{
		config: c, wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}),
		warnings: rate.Sometimes{Interval: warnInterval}, lookups: semaphore.NewWeighted(maxLookups),
	}
	l.open, l.endLookups = context.WithCancel(context.Background())
	expired, cancel := context.WithCancel(context.Background())
	cancel()
	l.expired = expired
	go l.run()
	return l
}

// Identify sets r.Accessor to the accessor ID of the client's token. For a write, call Identify
// before executing the request, because the write may delete that token.
func (l *Log) Identify(r *Record, token string) {
	if l == nil || l.config.Tokens == nil {
		return
	}
	// Try without waiting first. Most tokens are in memory, and creating a timer would cost more
	// than writing the whole record.
	r.Accessor = l.config.Tokens.Accessor(l.expired, token)
	if r.Accessor != "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), quickLookup)
	defer cancel()
	r.Accessor = l.config.Tokens.Accessor(ctx, token)
	if r.Accessor == "" {
		r.token, r.slow = &token, ctx.Err() != nil
	}
}

// Add queues a record. It waits neither for the disk nor for a server.
func (l *Log) Add(r Record) {
	if l == nil || (r.Routine && l.config.ExcludeRoutine && r.Result != Denied) {
		return
	}
	now := time.Now()
	// Repeat a failed lookup of the accessor ID in the background if it timed out, or if the
	// request succeeded. In the latter case, the leader accepted a token that may be too new for
	// this agent's state.
	if r.Accessor != "" || r.token == nil || (!r.slow && r.Result != OK) || !l.lookups.TryAcquire(1) {
		l.enqueue(r, now)
		return
	}
	go func() {
		defer l.lookups.Release(1)
		ctx, cancel := context.WithTimeout(l.open, slowLookup)
		defer cancel()
		r.Accessor = l.config.Tokens.Accessor(ctx, *r.token)
		l.enqueue(r, now)
	}()
}

func (l *Log) enqueue(r Record, now time.Time) {
	r.Agent = l.config.Agent
	lines := r.appendTo(make([]byte, 0, usualLineBytes), now)
	l.mu.Lock()
	// The record's own size does not count. Otherwise a caller could keep a write out of the log by
	// sending a batch of keys whose record is larger than the queue.
	fits := len(l.queue) < maxQueueBytes
	if fits {
		l.queue = append(l.queue, lines...)
	}
	l.mu.Unlock()
	if !fits {
		l.lose(lines, errQueueFull)
	}
	loop.Wake(l.wake)
}

func (l *Log) lose(lines []byte, cause error) {
	l.mu.Lock()
	l.lost, l.cause = l.lost+uint64(bytes.Count(lines, []byte{'\n'})), cause
	lost := l.lost
	l.mu.Unlock()
	l.warnings.Do(func() {
		l.config.Logger.Error("cannot write to the audit log; records are being lost", "lost", lost, "error", cause)
	})
}

// Lost returns the total number of lost lines. It also returns the cause of the last loss, as long
// as the notice about that loss has not been written to the file.
func (l *Log) Lost() (lines uint64, cause error) {
	if l == nil {
		return 0, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lost > l.reported {
		cause = l.cause
	}
	return l.lost, cause
}

func (l *Log) run() {
	defer close(l.done)
	var spare []byte
	for stopping := false; !stopping; {
		var retry <-chan time.Time
		if _, cause := l.Lost(); cause != nil {
			retry = time.After(retryInterval)
		}
		select {
		case <-l.wake:
			time.Sleep(writeInterval)
		case <-retry:
		case <-l.stop:
			stopping = true
		}
		spare = l.flush(spare)
	}
}

// flush writes the queued lines to the file, and installs spare as the new queue. It returns the
// buffer to pass as spare next time.
func (l *Log) flush(spare []byte) []byte {
	l.mu.Lock()
	lines, gap := l.queue, l.lost-l.reported
	l.queue = spare[:0]
	l.mu.Unlock()
	if gap > 0 {
		notice := line{Time: time.Now(), Agent: l.config.Agent, Protocol: "audit", Operation: "write", Result: Failed, Lost: gap}.appendTo(nil)
		if n, _ := l.config.File.Write(notice); n == len(notice) { // ignore the error; l.cause already holds one
			l.mu.Lock()
			l.reported += gap
			l.mu.Unlock()
		}
	}
	if len(lines) > 0 {
		if n, err := l.config.File.Write(lines); n < len(lines) {
			l.lose(lines[n:], err)
		} else if err != nil {
			l.config.Logger.Error("cannot rotate the audit log", "error", err)
		}
	}
	if cap(lines) > maxKeptBytes {
		return nil
	}
	return lines
}

// Close writes the queued records and closes the file.
func (l *Log) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	l.endLookups()
	_ = l.lookups.Acquire(ctx, maxLookups) // the select below reports a timeout
	close(l.stop)
	select {
	case <-l.done:
		return l.config.File.Close()
	case <-ctx.Done():
		// Closing interrupts a write that waits for a pipe's reader. It runs in a goroutine,
		// because it would block if the disk hangs.
		go l.config.File.Close()
		return errors.New("timed out writing the last records of the audit log")
	}
}
