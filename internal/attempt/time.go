package attempt

import "time"

// Time is an instant on both the monotonic clock and the wall clock of this host. It counts as
// passed as soon as either clock has reached it. Neither clock is enough alone: the monotonic clock
// stops while the host is suspended, and the wall clock can be set back.
type Time struct {
	Monotonic time.Time
	// Wall is in Unix nanoseconds.
	Wall int64
}

// Now returns the current time.
func Now() Time {
	now := time.Now()
	return Time{now, now.UnixNano()}
}

// Add returns t+d.
func (t Time) Add(d time.Duration) Time { return Time{t.Monotonic.Add(d), t.Wall + int64(d)} }

// Until returns the time until t, which is negative if t has passed.
func (t Time) Until() time.Duration { return time.Until(t.Earliest()) }

// Earliest returns the earlier of the two instants in t, as a time on the monotonic clock. The
// wall-clock instant is the earlier one if the host was suspended, or its clock was set forward.
func (t Time) Earliest() time.Time {
	now := time.Now()
	return now.Add(min(t.Monotonic.Sub(now), time.Duration(t.Wall-now.UnixNano())))
}
