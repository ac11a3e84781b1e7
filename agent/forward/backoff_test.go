package forward

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestBackOff(t *testing.T) {
	const ms = time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct{ age, least, most time.Duration }{{0, 50 * ms, 50 * ms}, {800 * ms, 100 * ms, 200 * ms}, {time.Hour, 250 * ms, 500 * ms}} {
			now := time.Now()
			if err := backOff(t.Context(), now.Add(-c.age)); err != nil || time.Since(now) < c.least || time.Since(now) > c.most {
				t.Errorf("%+v: paused for %s: %v", c, time.Since(now), err)
			}
		}
	})
}
