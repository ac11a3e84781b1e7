package discover

import (
	"context"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
)

// firstRetry is the delay after the first attempt to join. Agents that start together miss each
// other by a moment.
const firstRetry = time.Second

// Retry holds the settings of retry_join or retry_join_wan.
type Retry struct {
	Entries []string
	// Interval is the delay between attempts. Without a limit on their number, the first are sooner.
	Interval time.Duration
	// Max limits the attempts. Zero means no limit.
	Max int
	// Failed reports an attempt that will be repeated after a delay.
	Failed func(attempt int, delay time.Duration, err error)
}

// Run resolves the entries and calls join until that reports success or ctx is done. It returns an
// error only if the last permitted attempt fails.
func (r Retry) Run(ctx context.Context, join func(attempt int, addresses []string, lookupErr error) (joined bool, err error)) error {
	if r.Interval <= 0 {
		r.Interval = firstRetry
	}
	delay := r.Interval
	if r.Max == 0 {
		delay = min(firstRetry, r.Interval)
	}
	for attempt := 1; ; attempt++ {
		addresses, lookupErr := Resolve(ctx, r.Entries)
		joined, err := join(attempt, addresses, lookupErr)
		switch {
		case joined || ctx.Err() != nil:
			return nil
		case attempt == r.Max:
			return err
		}
		if r.Failed(attempt, delay, err); !backoff.Sleep(ctx, delay) {
			return nil
		}
		delay = backoff.Next(delay, r.Interval)
	}
}
