package loop

import (
	"context"
	"fmt"
	"iter"
	"testing"
	"testing/synctest"
	"time"
)

func TestTicks(t *testing.T) {
	for want, ticks := range map[string]func(context.Context, time.Duration) iter.Seq[struct{}]{"[1s 2s]": Ticks, "[0s 1s 2s]": NowAndTicks} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2500*time.Millisecond)
			defer cancel()
			began := time.Now()
			var got []time.Duration
			for range ticks(ctx, time.Second) {
				got = append(got, time.Since(began))
				time.Sleep(300 * time.Millisecond) // must not delay the next tick
			}
			if fmt.Sprint(got) != want {
				t.Errorf("got %v, want %s", got, want)
			}
			for range ticks(t.Context(), time.Second) {
				break
			}
		})
	}
}

func TestWakeKeepsOneSignal(t *testing.T) {
	c := make(chan struct{}, 1)
	Wake(c)
	Wake(c)
	if len(c) != 1 {
		t.Errorf("%d signals are pending", len(c))
	}
}
