package logging

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
)

// Monitors streams log messages to the clients that monitor the log, such as "muster monitor". Each
// client chooses its own level. Its methods are safe for concurrent use.
type Monitors struct {
	mu        sync.Mutex
	followers map[*follower]struct{}
	// least is the lowest level that any client monitors. Loggers read it without the lock, so that
	// they can skip messages that no client wants.
	least atomic.Int64
}

// follower is one client that monitors the log.
type follower struct {
	level  slog.Level
	json   bool
	lines  chan []byte
	missed int // lines dropped since the last successful send
}

// levelNobody is higher than the level of any message. Monitors.least has this value while there
// are no clients.
const levelNobody = math.MaxInt64

// NewMonitors returns a [Monitors] without clients.
func NewMonitors() *Monitors {
	m := &Monitors{followers: map[*follower]struct{}{}}
	m.least.Store(levelNobody)
	return m
}

// Monitor returns a channel that receives the log lines at level or above, until ctx is canceled.
// If the client reads too slowly, lines are dropped, and the client then receives a line that says
// how many.
func (m *Monitors) Monitor(ctx context.Context, level slog.Level, asJSON bool) (<-chan []byte, error) {
	f := &follower{level: level, json: asJSON, lines: make(chan []byte, maxFollowerLines)}
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.followers) >= maxFollowers {
		return nil, fmt.Errorf("the limit of %d concurrent log monitors is reached", len(m.followers))
	}
	m.followers[f] = struct{}{}
	m.updateLeast()
	context.AfterFunc(ctx, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.followers, f)
		m.updateLeast()
	})
	return f.lines, nil
}

// updateLeast recomputes m.least from the current clients. The caller must hold m.mu.
func (m *Monitors) updateLeast() {
	least := int64(levelNobody)
	for f := range m.followers {
		least = min(least, int64(f.level))
	}
	m.least.Store(least)
}

// send queues a log record for every client that monitors the record's level. It never waits for a
// client.
func (m *Monitors) send(shape *lineHandler, r slog.Record) {
	var plain, object []byte
	m.mu.Lock()
	defer m.mu.Unlock()
	for f := range m.followers {
		if r.Level < f.level {
			continue
		}
		rendered := &plain
		if f.json {
			rendered = &object
		}
		if *rendered == nil {
			*rendered = shape.render(r, f.json)
		}
		f.offer(*rendered)
	}
}

// offer queues a line for the client, or counts it as dropped if the queue is full. The caller must
// hold Monitors.mu.
func (f *follower) offer(text []byte) {
	if f.missed > 0 {
		select {
		case f.lines <- droppedLine(f.missed, f.json):
			f.missed = 0
		default:
			f.missed++
			return
		}
	}
	select {
	case f.lines <- text:
	default:
		f.missed++
	}
}

// Attach returns a logger that writes to l, and also sends its messages to the monitoring clients.
func (m *Monitors) Attach(l *slog.Logger) *slog.Logger {
	return slog.New(&monitoredHandler{base: l.Handler(), shape: &lineHandler{component: rootComponent}, to: m})
}

// monitoredHandler passes each message to the base handler and to the monitoring clients.
type monitoredHandler struct {
	base  slog.Handler
	shape *lineHandler // formats lines for the clients, with base's attributes
	to    *Monitors
}

// Enabled reports whether the base handler or any monitoring client wants messages of level l.
func (h *monitoredHandler) Enabled(ctx context.Context, l slog.Level) bool {
	return int64(l) >= h.to.least.Load() || h.base.Enabled(ctx, l)
}

// WithAttrs returns a handler that adds attrs to every message.
func (h *monitoredHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &monitoredHandler{base: h.base.WithAttrs(attrs), shape: h.shape.WithAttrs(attrs).(*lineHandler), to: h.to}
}

// WithGroup returns a handler that puts name before the keys that follow.
func (h *monitoredHandler) WithGroup(name string) slog.Handler {
	return &monitoredHandler{base: h.base.WithGroup(name), shape: h.shape.WithGroup(name).(*lineHandler), to: h.to}
}

// Handle sends a message to the clients that monitor its level, and passes it to the base handler
// if that is enabled for the level.
func (h *monitoredHandler) Handle(ctx context.Context, r slog.Record) error {
	if int64(r.Level) >= h.to.least.Load() {
		h.to.send(h.shape, r)
	}
	if !h.base.Enabled(ctx, r.Level) {
		return nil
	}
	return h.base.Handle(ctx, r)
}
