// Package backoff computes exponentially growing delays between retries, and waits for them.
package backoff

import (
	"context"
	"time"
)

// Sleep waits for d and reports true, or reports false as soon as ctx is done.
func Sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// Next returns the delay that follows previous: twice as long, up to limit.
func Next(previous, limit time.Duration) time.Duration { return min(2*previous, limit) }

// After returns the delay after n failures: the delay first, doubled n times, but at most limit.
func After(n int, first, limit time.Duration) time.Duration {
	delay := min(first, limit)
	for ; n > 0 && delay < limit; n-- {
		delay = Next(delay, limit)
	}
	return delay
}
