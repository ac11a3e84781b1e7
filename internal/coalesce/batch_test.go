package coalesce

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestBatcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var sent []string
		release, refused := make(chan struct{}), errors.New("refused")
		b := Batcher[int, int]{Send: func(key string, items []int) ([]int, error) {
			mu.Lock()
			sent = append(sent, fmt.Sprint(key, items))
			mu.Unlock()
			if <-release; key == "b" {
				return nil, refused
			}
			return items, nil
		}}
		var callers sync.WaitGroup
		do := func(key string, item, count, bytes int) {
			callers.Go(func() {
				if got, err := b.Do(key, item, count, bytes); key == "a" && got != item || (err == refused) != (key == "b") {
					t.Errorf("item %d: got %d, %v", item, got, err)
				}
			})
			synctest.Wait()
		}
		expect := func(want string) {
			t.Helper()
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			if got := fmt.Sprint(sent); got != want {
				t.Errorf("sent %s, want %s", got, want)
			}
			sent = nil
		}
		do("a", 1, 1, 1)
		do("a", 2, 1, 1)
		do("a", 3, BatchCount, 1)
		time.Sleep(time.Millisecond) // orders the timeouts
		do("a", 4, 1, 1)
		time.Sleep(time.Millisecond)
		do("a", 5, 1, BatchBytes)
		do("b", 6, 1, 1)
		expect("[a[1] b[6]]")
		time.Sleep(maxBatchDelay)
		expect("[a[2 3] a[4] a[5]]")
		close(release)
		if callers.Wait(); len(b.newest) > 0 {
			t.Error("a finished batch remains")
		}
	})
}
