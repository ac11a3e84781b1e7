package coalesce

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestRepeatedWritersShareBatches(t *testing.T) {
	const round, pause = 10 * time.Millisecond, maxLinger / 4
	for name, c := range map[string]struct {
		writes []int // the number of writes of each caller
		limit  time.Duration
	}{
		"a single caller never waits":         {[]int{20}, 20 * (round + pause)},
		"callers do not take turns":           {[]int{20, 20, 20, 20}, 21*(round+pause) + maxLinger},
		"a caller that stops is awaited once": {[]int{20, 5}, 20*(round+pause) + maxLinger},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := Batcher[int, int]{Send: func(_ string, items []int) ([]int, error) {
				time.Sleep(round)
				return items, nil
			}}
			var callers sync.WaitGroup
			began := time.Now()
			for caller, writes := range c.writes {
				callers.Go(func() {
					for range writes {
						if got, err := b.Do("token", caller, 1, 1); got != caller || err != nil {
							t.Errorf("%s: caller %d got %d, %v", name, caller, got, err)
						}
						time.Sleep(pause)
					}
				})
				synctest.Wait()
			}
			if callers.Wait(); time.Since(began) > c.limit {
				t.Errorf("%s: the writes took %v, want at most %v", name, time.Since(began), c.limit)
			}
		})
	}
}
