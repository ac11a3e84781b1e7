package logging

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
)

// Monitors sends what is logged to the clients that monitor the log, each at a level
// of its own. Its methods may be called from any goroutine.
type Monitors struct {
	mu        sync.Mutex
	followers map[*follower]struct{}
	// least is the lowest level that anybody follows. Loggers read it without the
	// lock, to leave out messages that nobody wants.
	least atomic.Int64
}

// follower is one client that monitors the log.
type follower struct {
	level  slog.Level
	json   bool
	lines  chan []byte
	missed int // lines dropped since the last one that found room
}

// levelNobody is above the level of every message.
const levelNobody = math.MaxInt64

// NewMonitors returns a [Monitors] that nobody follows yet.
func NewMonitors() *Monitors {
	m := &Monitors{followers: map[*follower]struct{}{}}
	m.least.Store(levelNobody)
	return m
}

// Monitor sends the lines at a level or above it until ctx ends. A client that does
// not keep up loses lines, and the next one that it gets says how many.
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

// updateLeast sets the lowest level that is followed. The caller holds the lock.
func (m *Monitors) updateLeast() {
	least := int64(levelNobody)
	for f := range m.followers {
		least = min(least, int64(f.level))
	}
	m.least.Store(least)
}

// send gives a message to everybody who follows its level, and never waits.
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

// offer queues a line if there is room. The lock of the [Monitors] is held.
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

// Attach returns a logger that writes as l does, and whose messages can be monitored.
func (m *Monitors) Attach(l *slog.Logger) *slog.Logger {
	return slog.New(&monitoredHandler{base: l.Handler(), shape: &lineHandler{component: rootComponent}, to: m})
}

// monitoredHandler passes messages to its base and to those who monitor the log.
type monitoredHandler struct {
	base  slog.Handler
	shape *lineHandler // has the same attributes as base, and renders the lines for to
	to    *Monitors
}

// Enabled reports whether base writes messages of the level, or anybody follows them.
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

// Handle writes a message, and sends it to those who follow its level.
func (h *monitoredHandler) Handle(ctx context.Context, r slog.Record) error {
	if int64(r.Level) >= h.to.least.Load() {
		h.to.send(h.shape, r)
	}
	if !h.base.Enabled(ctx, r.Level) {
		return nil
	}
	return h.base.Handle(ctx, r)
}
