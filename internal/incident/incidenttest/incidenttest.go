// Package incidenttest lets tests observe the lasting faults that a component logs.
package incidenttest

import (
	"context"
	"log/slog"
	"sync"

	"github.com/muster-sd/muster/internal/incident"
)

// Faults is a log handler that tracks which [incident.Lasting] faults have begun and not ended. It
// discards all messages. The zero value is ready to use.
type Faults struct {
	mu   sync.Mutex
	open map[incident.Lasting]bool
}

// Count returns how many faults have begun and not ended.
func (f *Faults) Count() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.open)
}

// Enabled implements [slog.Handler].
func (f *Faults) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelInfo }

// WithAttrs implements [slog.Handler].
func (f *Faults) WithAttrs([]slog.Attr) slog.Handler { return f }

// WithGroup implements [slog.Handler].
func (f *Faults) WithGroup(string) slog.Handler { return f }

// Handle implements [slog.Handler].
func (f *Faults) Handle(_ context.Context, r slog.Record) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.open == nil {
		f.open = map[incident.Lasting]bool{}
	}
	for a := range r.Attrs {
		if l, ok := a.Value.Any().(incident.Lasting); ok && l.Ended {
			delete(f.open, incident.Lasting{Kind: l.Kind, Subject: l.Subject})
		} else if ok {
			f.open[l] = true
		}
	}
	return nil
}
