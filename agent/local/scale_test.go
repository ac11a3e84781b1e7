package local

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/local/localtest"
)

func TestLargeClusterRetriesWritesBeforeTheFullSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cat, r := newFakeCatalog(), open(t, Config{Pool: localtest.Agent{Members: 10_000}})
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

// A push examines only the instances in table.touched, so that its cost does not depend on the
// number of unchanged instances.
func TestWriteExaminesOnlyChangedInstances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cat, r := newFakeCatalog(), open(t, Config{})
		defer running(r, cat)()
		for i := range 40 {
			id := fmt.Sprint("web-", i)
			add(t, r, web(id, ttl(id)))
		}
		expectTouched := func(when string, want ...string) {
			t.Helper()
			synctest.Wait()
			r.table.mu.Lock()
			defer r.table.mu.Unlock()
			if got := slices.Sorted(maps.Keys(r.table.touched)); !slices.Equal(got, want) {
				t.Errorf("%s, the next write examines %q, want %q", when, got, want)
			}
		}
		expectTouched("after the registrations")

		// Mark entries as unsynced without adding them to table.touched. Only a scan of all entries
		// could find them, so the next write must not include them.
		r.table.mu.Lock()
		r.table.services["web-2"].markUnsynced()
		r.table.services["web-2"].refused = true
		r.table.checks["web-3"].markUnsynced()
		r.table.mu.Unlock()
		cat.wrote()
		add(t, r, web("new"))
		expectTouched("after another registration")
		if got := cat.wrote(); got != "+new" {
			t.Errorf("the registration wrote %q, want only its own instance", got)
		}
		r.table.mu.Lock()
		if !r.table.checks["web-2"].synced {
			t.Error("the registration reset the check of another, rejected instance")
		}
		r.table.mu.Unlock()

		cat.mu.Lock()
		delete(cat.services, "new")
		cat.mu.Unlock()
		time.Sleep(3 * FullSyncInterval)
		expectTouched("after a full sync")
		if got := cat.wrote(); got != "+new" {
			t.Errorf("the full sync wrote %q, want the missing instance", got)
		}

		cat.setDown(errors.New("no server"))
		add(t, r, web("web-1", ttl("web-1")))
		expectTouched("after a repeated registration", "web-1")
		add(t, r, web("job", ttl("job")))
		expectTouched("after a new registration", "job")
		if err := r.RemoveService(t.Context(), authorizer, "job"); err != nil {
			t.Fatal(err)
		}
		expectTouched("after its removal")
	})
}
