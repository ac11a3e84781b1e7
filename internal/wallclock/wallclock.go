// Package wallclock provides an agent's wall clock. Tests replace that clock to simulate a host
// whose time is wrong, which the virtual time of testing/synctest cannot do.
package wallclock

import "time"

// Clock tells the wall-clock time. The zero value is the system's clock.
type Clock struct {
	// Fake, if it is set, replaces the system's clock; see agenttest.Clock.
	Fake interface{ Now() time.Time }
}

// Now returns the current time.
func (c Clock) Now() time.Time {
	if c.Fake != nil {
		return c.Fake.Now()
	}
	return time.Now()
}
