// Package forwardtest creates forwarding stores for the tests of other packages.
package forwardtest

import (
	"time"

	"github.com/muster-sd/muster/agent/routing/forward"
)

// New is like [forward.New], with fakes for the versions, the metrics and the incidents, and for the
// timing unless c has one.
func New(c forward.Config) *forward.Store {
	c.Versions, c.Metrics, c.Incidents = quiet{}, quiet{}, quiet{}
	if c.Timing == nil {
		c.Timing = quiet{}
	}
	return forward.New(c)
}

// quiet is a small cluster of near servers, which can apply every command. It records nothing.
type quiet struct{}

func (quiet) TimeoutFactor() int             { return 1 }
func (quiet) RoundTrip(string) time.Duration { return 0 }
func (quiet) Admit([]byte) error             { return nil }
func (quiet) Command(any, time.Time)         {}
func (quiet) Count(string)                   {}
func (quiet) RateLimited()                   {}
