package local

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/sys/vfs/vfstest"
)

// stallingHost is a running registry whose disk a test can stall, with the instance web-1 and its
// passing TTL check "a".
type stallingHost struct {
	*Registry
	catalog *fakeCatalog
	stop    func()

	mu      sync.Mutex
	resumed chan struct{} // nil while the disk works
}

func newStallingHost(t *testing.T) *stallingHost {
	h := &stallingHost{catalog: newFakeCatalog()}
	h.Registry = open(t, Config{DataDir: t.TempDir(), Disk: &vfstest.Disk{Before: func(string) error {
		h.mu.Lock()
		resumed := h.resumed
		h.mu.Unlock()
		if resumed != nil {
			<-resumed
		}
		return nil
	}}})
	h.stop = running(h.Registry, h.catalog)
	t.Cleanup(h.stop)
	add(t, h.Registry, web("web-1", ttl("a")))
	update(t, h.Registry, "a", health.Passing, "before")
	synctest.Wait()
	return h
}

// hang stalls the disk until resume is called.
func (h *stallingHost) hang() (resume func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.resumed = make(chan struct{})
	return sync.OnceFunc(func() {
		h.mu.Lock()
		close(h.resumed)
		h.resumed = nil
		h.mu.Unlock()
		synctest.Wait()
	})
}

// saved returns the content of a check's state file, or nil if there is no such file.
func (h *stallingHost) saved(id string) *stateRecord {
	content, _ := os.ReadFile(h.store.path(stateFolder, id))
	record, err := decodeState(content)
	if err != nil {
		return nil
	}
	return record
}

func (h *stallingHost) expectListed(t *testing.T, id string, want health.Status) {
	t.Helper()
	settle(time.Second)
	if got := h.catalog.status(id); got != want {
		t.Errorf("the catalog lists the check %s as %q, want %q", id, got, want)
	}
}

// TestResultsDoNotWaitForAHungDisk also verifies that the last result is saved afterwards, with the
// expiry that it had when it was reported.
func TestResultsDoNotWaitForAHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newStallingHost(t)
		resume := h.hang()
		defer resume()
		var expires int64
		for i, status := range []health.Status{health.Critical, health.Passing, health.Critical, health.Warning} {
			began, want := time.Now(), time.Duration(0)
			if i == 0 {
				want = maxSaveWait
			}
			expires = began.Add(time.Hour).Unix()
			update(t, h.Registry, "a", status, fmt.Sprint(i))
			if took := time.Since(began); took != want {
				t.Errorf("update %d took %v, want %v", i, took, want)
			}
			h.expectListed(t, "a", status)
		}
		time.Sleep(time.Minute)
		resume()
		if got := h.saved("a"); got == nil || got.Output != "3" || got.Expires != expires {
			t.Errorf("the saved result is %+v, want the last one, which expires at %d", got, expires)
		}
	})
}

func TestExpiryDoesNotWaitForAHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newStallingHost(t)
		defer h.hang()()
		for range 2 {
			time.Sleep(time.Hour)
			h.expectListed(t, "a", health.Critical)
			update(t, h.Registry, "a", health.Passing, "")
			h.expectListed(t, "a", health.Passing)
		}
	})
}

func TestAcknowledgedChangesAreSaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := &vfstest.Disk{Before: func(string) error { time.Sleep(maxSaveWait / 10); return nil }}
		h := &stallingHost{Registry: open(t, Config{DataDir: t.TempDir(), Disk: slow})}
		addCheck(t, h.Registry, check.Definition{ID: "a", Name: "a", TTL: time.Hour, Status: health.Passing})
		if got := h.saved("a"); got == nil || got.Status != health.Passing {
			t.Errorf("after the registration, the saved result is %+v", got)
		}
		update(t, h.Registry, "a", health.Critical, "failed")
		if got := h.saved("a"); got == nil || got.Output != "failed" {
			t.Errorf("after the update, the saved result is %+v", got)
		}
	})
}

// TestHungRegistrationBlocksNoResult also verifies that the registration takes effect only when it
// is on disk, and does not undo a report that has arrived meanwhile.
func TestHungRegistrationBlocksNoResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newStallingHost(t)
		resume := h.hang()
		defer resume()
		moved := web("web-1", ttl("a"))
		moved.Service.Port = 81
		registered := make(chan error, 1)
		go func() { registered <- h.AddService(t.Context(), authorizer, moved, false) }()
		time.Sleep(time.Minute)
		if wait := h.DiskWait(); wait != time.Minute {
			t.Errorf("the reported wait for the disk is %v", wait)
		}
		update(t, h.Registry, "a", health.Warning, "during")
		h.expectListed(t, "a", health.Warning)
		if _, ok := h.InstanceState("web-1"); !ok || len(h.Recheck("", time.Now())) != 1 {
			t.Error("the diagnoses do not know the instance")
		}
		if len(registered) > 0 || h.catalog.service("web-1").Port != 80 {
			t.Error("the registration has taken effect before it was saved")
		}
		resume()
		if err := <-registered; err != nil || h.catalog.service("web-1").Port != 81 || h.DiskWait() != 0 {
			t.Errorf("after the hang: %v, port %d, wait %v", err, h.catalog.service("web-1").Port, h.DiskWait())
		}
		expect(t, "the check", said(h.Registry, "a"), "warning: during")
	})
}

func TestContainerChangesDoNotWaitForAHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newStallingHost(t)
		defer h.hang()()
		container := Container{Service: web("web-2").Service, StateID: "state"}
		for _, container.Status = range []health.Status{health.Passing, health.Critical, health.Passing} {
			if err := h.SetContainer(container); err != nil {
				t.Fatal(err)
			}
			h.expectListed(t, "state", container.Status)
		}
		if err := h.RemoveContainer("web-2"); err != nil {
			t.Fatal(err)
		}
		settle(time.Second)
		if got := h.catalog.wrote(); !strings.Contains(got, "-web-2") {
			t.Errorf("the container was not deregistered: %s", got)
		}
	})
}

// TestStopSavesTheLastResults verifies that a disk which is merely slow loses no result at a stop.
func TestStopSavesTheLastResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newStallingHost(t)
		time.AfterFunc(10*time.Second, h.hang())
		update(t, h.Registry, "a", health.Warning, "first")
		update(t, h.Registry, "a", health.Critical, "last")
		h.stop()
		if got := h.saved("a"); got == nil || got.Output != "last" {
			t.Errorf("the saved result is %+v", got)
		}
	})
}
