package deadline

import "time"

// clock measures the time during which the leader could acknowledge renewals. It never runs faster
// than the monotonic clock, so no key expires early.
type clock struct {
	serving func() bool

	elapsed time.Duration
	read    time.Time // when elapsed was last updated
	running bool      // whether the leader was serving at that update
}

// now returns the elapsed time. It must be called at least every maxStep while a deadline is pending.
func (c *clock) now() time.Duration {
	now, serving := time.Now(), c.serving()
	if c.running && serving {
		c.elapsed += min(now.Sub(c.read), maxStep)
	}
	c.read, c.running = now, serving
	return c.elapsed
}
