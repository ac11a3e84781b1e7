package attempt

import (
	"context"
	"sync/atomic"
	"time"
)

type graceKey struct{}

// grace is the context of a request whose client may still be waiting after the end of its input.
type grace struct {
	context.Context
	cancel context.CancelFunc
	input  context.Context
	ended  atomic.Bool
	window atomic.Int64 // see [LimitGrace]
}

func (g *grace) Value(key any) any {
	if key == (graceKey{}) {
		return g
	}
	return g.Context.Value(key)
}

// WithGrace returns a context that ends with input, but not within period from now, unless [EndGrace]
// is called. The caller must call done.
func WithGrace(input context.Context, period time.Duration) (_ context.Context, done func()) {
	g, end := &grace{input: input}, time.Now().Add(period)
	g.Context, g.cancel = context.WithCancel(context.WithoutCancel(input))
	g.window.Store(int64(period))
	stop := context.AfterFunc(input, func() {
		if left := time.Until(end); left > 0 && period-left < time.Duration(g.window.Load()) && !g.ended.Load() {
			time.AfterFunc(left, g.cancel)
		} else {
			g.cancel()
		}
	})
	return g, func() { stop(); g.cancel() }
}

// LimitGrace makes the grace period of ctx apply only if the input ends within window from the period's start.
func LimitGrace(ctx context.Context, window time.Duration) {
	if g, ok := ctx.Value(graceKey{}).(*grace); ok {
		g.window.Store(int64(window))
	}
}

// EndGrace ends the grace period of ctx, if it has one. A request calls it before it waits for a leader.
func EndGrace(ctx context.Context) {
	if g, ok := ctx.Value(graceKey{}).(*grace); ok {
		if g.ended.Store(true); g.input.Err() != nil {
			g.cancel()
		}
	}
}
