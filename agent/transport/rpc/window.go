package rpc

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/internal/limit/memory"
)

// writeWindow limits the bytes of the split writes that share a connection. The lifetime of a write
// allows only for its own size, so concurrent writes on a slow link would all expire, and be sent
// again. They wait here instead, before their lifetime begins.
//
// The window adapts as TCP's does, because a fast but distant server needs many concurrent writes. It
// grows with each write that ends within the lifetime of a single write, and halves after any other.
type writeWindow struct {
	bytes  atomic.Int64
	budget *memory.Budget
}

// writeWindows holds a connection's window for each datacenter, so that the outage of one datacenter
// does not hold up the writes to others.
type writeWindows struct {
	mu     sync.Mutex
	byName map[string]*writeWindow
}

func (all *writeWindows) of(datacenter string) *writeWindow {
	all.mu.Lock()
	defer all.mu.Unlock()
	w := all.byName[datacenter]
	if w == nil {
		if all.byName == nil || len(all.byName) >= maxWindows { // clients choose the names
			all.byName = map[string]*writeWindow{}
		}
		w = new(writeWindow)
		w.bytes.Store(ConnWindowBytes)
		w.budget, all.byName[datacenter] = memory.NewBudget(w.bytes.Load), w
	}
	return w
}

// windowPlace is the place of one write in a [writeWindow].
type windowPlace struct {
	window *writeWindow
	held   *memory.Reservation
	size   int64
	began  time.Time
	// shared is set if the window had other writes when this one arrived.
	shared bool
	// single is the lifetime that the write would have on its own. It is zero until the write is sent.
	single time.Duration
}

// enter waits until a write of the given size fits, or is the only one.
func (w *writeWindow) enter(ctx context.Context, size int) (*windowPlace, error) {
	p := &windowPlace{window: w, size: int64(size), shared: w.budget.Usage().Bytes > 0}
	for p.held == nil { // the budget's own time limit does not apply
		if p.held, _ = w.budget.Reserve(ctx, memory.Claim{Bytes: size}); p.held == nil && ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
	p.began = time.Now()
	return p, nil
}

// lifetime returns the shortest lifetime for the write, given the one that it would have on its own.
func (p *windowPlace) lifetime(single time.Duration) time.Duration {
	if p.single = single; p.shared {
		return min(sharedLifetimes*single, maxWriteLifetime)
	}
	return single
}

// leave ends the write, and adapts the window to the time that the write has taken.
func (p *windowPlace) leave() {
	defer p.held.Release()
	switch w, bytes := p.window, p.window.bytes.Load(); {
	case p.single == 0:
	case time.Since(p.began) > p.single:
		w.bytes.Store(bytes / 2)
	case w.budget.Usage().Bytes+p.size > bytes: // an unused window proves nothing
		w.bytes.Store(min(bytes+p.size, maxWindowBytes))
	}
}
