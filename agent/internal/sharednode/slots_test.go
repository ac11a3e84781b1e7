package sharednode

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlots(1024)
		ctx, cancel := context.WithCancel(t.Context())
		var running atomic.Int64
		for service, want := range []int64{64, 128, 192, 256, 256} {
			for range 300 {
				go s.run(ctx, fmt.Sprint(service), func() { running.Add(1); <-ctx.Done() })
			}
			if synctest.Wait(); running.Load() != want {
				t.Errorf("%d services with silent targets have %d runs, want %d", service+1, running.Load(), want)
			}
		}
		cancel()
		if synctest.Wait(); len(s.all)+len(s.services) != 0 {
			t.Errorf("%d slots and %d services remain", len(s.all), len(s.services))
		}
	})
}
