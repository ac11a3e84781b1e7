package local

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/sys/vfs/vfstest"
)

// together queues all changes, in order, before it lets any of them run, so that they can share a
// batch. It returns their errors. It must be called within synctest.Test.
func together(r *Registry, changes ...func() error) []error {
	errs := make([]error, len(changes))
	var callers sync.WaitGroup
	r.requests.executing <- struct{}{}
	for i, change := range changes {
		callers.Go(func() { errs[i] = change() })
		synctest.Wait()
	}
	<-r.requests.executing
	callers.Wait()
	return errs
}

// register returns a function that registers an instance with the given TTL checks, replacing its
// other checks. Each check has the port in its notes, so that a test can tell which registration it
// is from.
func register(r *Registry, id string, port int, checks ...string) func() error {
	reg := web(id)
	reg.Service.Port = port
	for _, name := range checks {
		d := ttl(id + name)
		d.Notes = fmt.Sprint(port)
		reg.Checks = append(reg.Checks, d)
	}
	return func() error { return r.AddService(context.Background(), authorizer, reg, true) }
}

func deregister(r *Registry, id string) func() error {
	return func() error { return r.RemoveService(context.Background(), authorizer, id) }
}

// versionOf returns the port and the checks of an instance that register has created, as in "2 a2
// b2".
func versionOf(r *Registry, id string) (text string) {
	for _, e := range r.Instances(id, "") {
		text = fmt.Sprint(e.Service.Port)
		for _, c := range e.Checks {
			text += " " + strings.TrimPrefix(c.ID, id) + c.Notes
		}
	}
	return text
}

func TestChangesShareTheirWaitsForTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := open(t, Config{DataDir: t.TempDir()})
		add(t, r, web("old", ttl("old")))
		r.store.disk = &vfstest.Disk{Before: func(operation string) error {
			if strings.HasPrefix(operation, "sync") {
				time.Sleep(time.Second)
			}
			return nil
		}}
		var burst []func() error
		for i := range maxFileWrites {
			burst = append(burst, register(r, fmt.Sprint("web-", i), 80, "a"))
		}
		for _, step := range []struct {
			name    string
			changes []func() error
			waits   time.Duration
		}{
			{"a burst", append(burst, deregister(r, "old")), 5},
			{"the same registrations", burst, 0},
			{"one registration", []func() error{register(r, "single", 80, "a")}, 3},
			{"one removal", []func() error{deregister(r, "single")}, 2},
		} {
			began := time.Now()
			if err := errors.Join(together(r, step.changes...)...); err != nil || time.Since(began) != step.waits*time.Second {
				t.Errorf("%s: %d waits, want %d; error %v", step.name, time.Since(began)/time.Second, step.waits, err)
			}
		}
	})
}

func TestBatchKeepsTheOrderAndSeparatesFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		folder := t.TempDir()
		r := open(t, Config{DataDir: folder})
		if err := os.MkdirAll(filepath.Join(r.store.path(checksFolder, "unwritable-a"), "x"), 0o700); err != nil {
			t.Fatal(err)
		}
		maintain := func(id string, on bool) func() error {
			return func() error { return r.SetServiceMaintenance(t.Context(), authorizer, id, on, "") }
		}
		errs := together(r, register(r, "unwritable-", 1, "a"), deregister(r, "unknown"),
			register(r, "x", 1, "a"), maintain("x", true), deregister(r, "x"),
			register(r, "y", 1, "a"), register(r, "y", 2, "b"), maintain("y", true), maintain("y", false))
		for i, err := range errs {
			if (err != nil) != (i < 2) {
				t.Errorf("change %d: error %v", i, err)
			}
		}
		for _, r := range []*Registry{r, reopen(t, folder, new(strings.Builder))} {
			expect(t, "the result", ids(r)+" "+states(r), "y yb=critical")
		}
	})
}

func TestBatchObeysTheMemoryLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Memory: fixedLimit{Bytes: 1 << 20}}
		serial, batched := open(t, cfg), open(t, cfg)
		var burst []func() error
		for i := range maxBatchRequests {
			_ = register(serial, fmt.Sprint(i), 80, "a", "b")()
			burst = append(burst, register(batched, fmt.Sprint(i), 80, "a", "b"))
		}
		if errs := together(batched, burst...); errs[0] != nil || errs[len(errs)-1] == nil {
			t.Fatalf("the limit must lie within the burst: %v", errs[0])
		}
		expect(t, "the accepted instances", ids(batched), ids(serial))
	})
}

// The test cuts the power before each disk operation of a batch, and after the last one. Each
// instance must then be entirely in its old or its new version.
func TestPowerLossDuringABatch(t *testing.T) {
	instances := []struct{ id, before, after string }{
		{"new", "", "2 a2 b2"}, {"changed", "1 a1 b1", "2 a2 c2"}, {"removed", "1 a1 b1", ""},
		{"same", "1 a1 b1", "1 a1 b1"}, {"more", "1 a1 b1", "1 a1 b1 c1 d1"}, {"fewer", "1 a1 b1", "1"},
	}
	const cutsPerOperation = 3
	for cut, completed := 0, 0; completed < cutsPerOperation && !t.Failed(); cut++ {
		synctest.Test(t, func(t *testing.T) {
			folder, disk := t.TempDir(), new(vfstest.Disk)
			r := open(t, Config{DataDir: folder})
			r.store.disk = disk
			for _, in := range instances[1:] {
				if err := register(r, in.id, 1, "a", "b")(); err != nil {
					t.Fatal(err)
				}
			}
			var operations atomic.Int64
			disk.Before = func(string) error {
				if operations.Add(1) > int64(cut/cutsPerOperation) {
					return errors.New("no power")
				}
				return nil
			}
			errs := together(r, register(r, "new", 2, "a", "b"), register(r, "changed", 2, "a", "c"), deregister(r, "removed"),
				register(r, "same", 1, "a", "b"), register(r, "more", 1, "a", "b", "c", "d"), register(r, "fewer", 1))
			if errors.Join(errs...) == nil {
				completed++
			}
			if err := disk.CutPower(rand.New(rand.NewPCG(1, uint64(cut)))); err != nil {
				t.Fatal(err)
			}
			again := reopen(t, folder, new(strings.Builder))
			for i, in := range instances {
				if got := versionOf(again, in.id); got != in.after && (errs[i] == nil || got != in.before) {
					t.Errorf("cut %d: instance %q is %q after error %v", cut, in.id, got, errs[i])
				}
			}
		})
	}
}

// A process that crashed before its last fsync leaves files that look complete but are not durable.
// Registering the same instance again must make them durable.
func TestUnchangedRegistrationIsDurableAfterACrash(t *testing.T) {
	folder, disk := t.TempDir(), new(vfstest.Disk)
	r := open(t, Config{DataDir: folder})
	add(t, r, web("web-1"))
	path := r.store.path(servicesFolder, "web-1")
	if err := errors.Join(os.Rename(path, path+temporary), disk.Rename(path+temporary, path)); err != nil {
		t.Fatal(err)
	}
	r = open(t, Config{DataDir: folder})
	r.store.disk = disk
	add(t, r, web("web-1"))
	expect(t, "unsynced files", strings.Join(disk.Unsynced(), " "), "")
}

// delayedCatalog takes 100 ms for each write, however many are in flight.
type delayedCatalog struct{ *fakeCatalog }

func (d delayedCatalog) Register(ctx context.Context, o mvcc.WriteOptions, c *health.Register) error {
	time.Sleep(100 * time.Millisecond)
	return d.fakeCatalog.Register(ctx, o, c)
}

func (d delayedCatalog) Deregister(ctx context.Context, o mvcc.WriteOptions, c *catalog.Deregister) error {
	time.Sleep(100 * time.Millisecond)
	return d.fakeCatalog.Deregister(ctx, o, c)
}

func TestChangesShareTheirWaitsForTheCatalog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, cat := open(t, Config{}), newFakeCatalog()
		defer running(r, delayedCatalog{cat})()
		add(t, r, web("first"))
		var adds, removals []func() error
		for i := range 100 {
			adds, removals = append(adds, register(r, fmt.Sprint(i), 80, "a")), append(removals, deregister(r, fmt.Sprint(i)))
		}
		for i, changes := range [][]func() error{adds, removals} {
			began := time.Now()
			err := errors.Join(together(r, changes...)...)
			if services, _ := cat.rows(); err != nil || services != 101-100*i || time.Since(began) > time.Second {
				t.Errorf("the catalog has %d instances after %v; error %v", services, time.Since(began), err)
			}
		}
	})
}

// From some disk operation on, every fsync fails, including those of the rollback. The agent then
// restarts, with or without the disk recovering first. No instance may have a mix of old and new
// files.
func TestFailingSyncsLeaveNoMixedRegistration(t *testing.T) {
	for _, recovers := range []bool{false, true} {
		for good, failed := int64(0), true; failed; good++ {
			folder, disk := t.TempDir(), new(vfstest.Disk)
			r := open(t, Config{DataDir: folder})
			r.store.disk = disk
			if err := register(r, "web", 1, "a", "b")(); err != nil {
				t.Fatal(err)
			}
			var syncs atomic.Int64
			disk.Before = func(operation string) error {
				if strings.HasPrefix(operation, "sync") && syncs.Add(1) > good {
					return errors.New("input/output error")
				}
				return nil
			}
			err := register(r, "web", 2, "a", "c")()
			failed = syncs.Load() > good
			if disk.Before = nil; recovers {
				add(t, r, web("other"))
			}
			got, running := versionOf(reopen(t, folder, new(strings.Builder)), "web"), versionOf(r, "web")
			if got != running && (recovers || got != "2 a2 c2") {
				t.Errorf("%d good syncs, recovery %t: %q is %q after a restart; error %v", good, recovers, running, got, err)
			}
		}
	}
}

// A reload deletes, without an fsync, the file of an instance that the configuration now defines. A
// later deregistration must make that deletion durable.
func TestRemovalIsDurableAfterAReload(t *testing.T) {
	disk := new(vfstest.Disk)
	r := open(t, Config{DataDir: t.TempDir()})
	r.store.disk = disk
	add(t, r, web("web-1"))
	if err := errors.Join(r.Load([]check.Registration{web("web-1")}, nil), deregister(r, "web-1")()); err != nil {
		t.Fatal(err)
	}
	expect(t, "unsynced files", strings.Join(disk.Unsynced(), " "), "")
}
