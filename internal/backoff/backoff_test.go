package backoff

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"
)

func TestAfter(t *testing.T) {
	for n, want := range map[int]time.Duration{-1: 3, 0: 3, 2: 12, 3: 20, math.MaxInt: 20} {
		if got := After(n, 3, 20); got != want {
			t.Errorf("step %d: got %d, want %d", n, got, want)
		}
	}
}

func TestSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if !Sleep(ctx, 2*time.Second) || Sleep(ctx, 2*time.Second) || time.Since(began) != 3*time.Second {
			t.Errorf("wrong result after %v", time.Since(began))
		}
	})
}
