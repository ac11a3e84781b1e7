package local

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestLargeClusterRetriesWritesBeforeTheFullSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cat, r := newFakeCatalog(), open(t, Config{Members: func() int { return 10_000 }})
		defer running(r, cat)()
		synctest.Wait()
		cat.setDown(errors.New("no server"))
		add(t, r, web("web-1"))
		synctest.Wait()
		cat.setDown(nil)
		time.Sleep(2 * pushRetryLarge)
		if services, _ := cat.rows(); services != 1 {
			t.Errorf("the catalog has %d instances, want 1", services)
		}
	})
}
