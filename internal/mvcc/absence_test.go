package mvcc_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Many readers start to wait for missing keys and prefixes while those are being created. Each
// reader uses the newest version that it can see, and none may miss its wake-up.
func TestNobodyMissesWhatComesWhileHeBeginsToWait(t *testing.T) {
	const keys, each = 500, 4
	var now atomic.Pointer[mvcc.Map[*row]]
	first := mvcc.New[*row]()
	now.Store(&first)
	var all sync.WaitGroup
	for i := range keys * each {
		key := fmt.Sprintf("k/%d/", i/each)
		all.Go(func() {
			var w mvcc.Watch
			defer w.Reset()
			for {
				found := false
				if i%2 == 0 {
					_, found = now.Load().Get(key, &w)
				} else {
					for range now.Load().Prefix(key[:len(key)-1], &w) {
						found = true
					}
				}
				if found {
					return
				}
				if !w.Wait(t.Context(), nil) {
					t.Errorf("nobody told that %q came", key)
					return
				}
				w.Reset()
			}
		})
	}
	for i := range keys {
		tx := now.Load().Txn(nil)
		key := fmt.Sprintf("k/%d/", i)
		tx.Set(key, &row{key, i})
		next := tx.Commit()
		now.Store(&next)
		tx.Notify()
	}
	all.Wait()
	if n := now.Load().Awaited(); n != 0 {
		t.Errorf("%d gaps are awaited by nobody", n)
	}
}
