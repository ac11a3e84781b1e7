package forward

import (
	"context"
	"math/rand/v2"
	"time"
)

// backOff pauses before the next attempt of a request, for a random eighth to quarter of its age.
// A short outage thus adds little latency, and in a long one the retries of many agents do not
// become the load.
func backOff(ctx context.Context, began time.Time) error {
	half := min(time.Since(began)/8, 5*retryPause)
	select {
	case <-time.After(max(retryPause, half+rand.N(half+1))):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
