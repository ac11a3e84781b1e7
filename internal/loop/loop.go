// Package loop paces and wakes the loops of background goroutines.
package loop

import (
	"context"
	"iter"
	"time"
)

// Ticks yields after each interval, until ctx is done. Like a [time.Ticker], it drops the ticks
// that a slow loop misses.
func Ticks(ctx context.Context, interval time.Duration) iter.Seq[struct{}] {
	return func(yield func(struct{}) bool) {
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		for await(ctx, ticker) && yield(struct{}{}) {
		}
	}
}

// NowAndTicks is like [Ticks], but also yields once at the start, even if ctx is already done.
func NowAndTicks(ctx context.Context, interval time.Duration) iter.Seq[struct{}] {
	return func(yield func(struct{}) bool) {
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		for yield(struct{}{}) && await(ctx, ticker) {
		}
	}
}

func await(ctx context.Context, ticker *time.Ticker) bool {
	select {
	case <-ticker.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// Wake signals the loop that receives from c, without blocking. It does nothing if c is full,
// because a signal is then already pending.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
