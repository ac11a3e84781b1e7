package attempt

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestGrace(t *testing.T) {
	const period, never = 10, 100
	for _, c := range []struct{ inputEnds, waits, want time.Duration }{
		{0, never, period}, {7, never, period}, {15, never, 15}, {2, 5, 5}, {5, 2, 5},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			input, cancel := context.WithTimeout(t.Context(), c.inputEnds)
			defer cancel()
			ctx, done := WithGrace(input, period)
			defer done()
			time.AfterFunc(c.waits, func() { EndGrace(context.WithoutCancel(ctx)) })
			if <-ctx.Done(); time.Since(began) != c.want {
				t.Errorf("%+v: ended after %v", c, time.Since(began))
			}
		})
	}
}
