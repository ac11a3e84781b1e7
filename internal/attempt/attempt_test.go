package attempt

import (
	"testing"
	"time"
)

func TestEitherClockExpiresAnAttempt(t *testing.T) {
	future, past := Now().Add(time.Hour), Now().Add(-time.Hour)
	for name, c := range map[string]struct {
		expiry Time
		want   bool
	}{
		"no expiry":                   {Time{}, false},
		"in time":                     {future, false},
		"the host was suspended":      {Time{future.Monotonic, past.Wall}, true},
		"the wall clock was set back": {Time{past.Monotonic, future.Wall}, true},
	} {
		if got := (&Attempt{Expiry: c.expiry}).Expired(); got != c.want {
			t.Errorf("%s: expired is %t, want %t", name, got, c.want)
		}
	}
}
