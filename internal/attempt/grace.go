package attempt

import (
	"context"
	"sync/atomic"
	"time"
)

type graceKey struct{}

// grace is a context that outlives its client's input for a grace period; see [WithGrace].
type grace struct {
	context.Context
	cancel context.CancelFunc
	input  context.Context
	ended  atomic.Bool
	window atomic.Int64 // the time.Duration that was passed to [LimitGrace]
}

func (g *grace) Value(key any) any {
	if key == (graceKey{}) {
		return g
	}
	return g.Context.Value(key)
}

// WithGrace returns a context for a request whose client may still wait for the response after it
// has closed its sending side. Until the agent writes a response, such an HTTP/1 client looks like
// one that has disconnected. The context is canceled when input is done, but not before a grace
// period from now has passed. [EndGrace] and [LimitGrace] shorten that period. The caller must call
// done.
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

// LimitGrace grants the grace period of [WithGrace] only to a client that closes its sending side
// right after its request, which means within window of the period's start. If the client closes
// later, it counts as gone, and ctx is canceled immediately.
func LimitGrace(ctx context.Context, window time.Duration) {
	if g, ok := ctx.Value(graceKey{}).(*grace); ok {
		g.window.Store(int64(window))
	}
}

// EndGrace ends the grace period from [WithGrace], if ctx has one. A request calls it before it
// waits for a leader, so that it does not wait on behalf of a client that has gone.
func EndGrace(ctx context.Context) {
	if g, ok := ctx.Value(graceKey{}).(*grace); ok {
		if g.ended.Store(true); g.input.Err() != nil {
			g.cancel()
		}
	}
}
