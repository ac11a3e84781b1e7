// Package clocktest provides wall clocks for tests.
package clocktest

import (
	"time"

	"github.com/muster-sd/muster/internal/wallclock"
)

// Of returns a clock that calls now for each reading.
func Of(now func() time.Time) wallclock.Clock { return wallclock.Clock{Fake: fake(now)} }

type fake func() time.Time

func (f fake) Now() time.Time { return f() }
