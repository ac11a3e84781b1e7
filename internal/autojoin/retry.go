package autojoin

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
)

// firstRetry is the delay after the first failed attempt to join. It is short because agents that
// start together often miss each other by only a moment.
const firstRetry = time.Second

// warnInterval is the least time between two warnings of [Retry.Repeat].
const warnInterval = 10 * time.Minute

// Retry holds the settings of retry_join or retry_join_wan.
type Retry struct {
	Entries []string
	Clouds  Clouds
	// Interval is the delay between attempts. If Max is zero, the delay starts at firstRetry and
	// grows to Interval.
	Interval time.Duration
	// Max limits the attempts. Zero means no limit.
	Max int
	// Failed is called after each failed attempt that will be retried, with the delay until the
	// retry.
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
		addresses, lookupErr := Resolve(ctx, r.Clouds, r.Entries)
		joined, err := join(attempt, addresses, lookupErr)
		switch {
		case joined || ctx.Err() != nil:
			return nil
		case attempt == r.Max:
			return err
		}
		if errors.Is(lookupErr, ErrThrottled) {
			delay = r.Interval
		}
		if r.Failed(attempt, delay, err); !backoff.Sleep(ctx, delay) {
			return nil
		}
		delay = backoff.Next(delay, r.Interval)
	}
}

// Repeat resolves and joins the entries whenever lost returns true, until ctx is canceled. It calls
// lost two to four times per Interval, so that an agent rejoins within one Interval, but at most once
// while the cloud throttles the lookups. It ignores Max, because an outage must not make running agents
// exit.
func (r Retry) Repeat(ctx context.Context, logger *slog.Logger, lost func() bool, join func(context.Context, []string) (int, error)) {
	least := max(r.Interval, firstRetry) / 4
	var warned time.Time
	for len(r.Entries) > 0 && backoff.Sleep(ctx, least+rand.N(least)) {
		if !lost() {
			continue
		}
		addresses, lookupErr := Resolve(ctx, r.Clouds, r.Entries)
		n, err := join(ctx, addresses)
		switch err = errors.Join(lookupErr, err); {
		case n > 0 && !lost():
			logger.Info("rejoined through the configured join addresses", "contacted", n)
		case err != nil && ctx.Err() == nil && time.Since(warned) >= warnInterval:
			warned = time.Now()
			logger.Warn("cannot find the missing servers at the configured join addresses; will retry", "error", err)
		}
		// All agents lose their servers at once, and share the rate limit of their cloud account. New
		// servers need the same lookup to form their cluster.
		if errors.Is(lookupErr, ErrThrottled) {
			backoff.Sleep(ctx, r.Interval)
		}
	}
}
