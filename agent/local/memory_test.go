package local

import (
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
)

func limitOf(bytes int64) Memory { return fixedLimit{Bytes: bytes, Source: memory.Configured} }

// instance returns a registration with one TTL check that has the same ID as the instance.
func instance(name, id, token string) check.Registration {
	reg := web(id, ttl(id))
	reg.Service.Name, reg.Service.Meta, reg.Token = name, map[string]string{"version": "9"}, token
	return reg
}

// fill calls register with new IDs until the memory limit rejects one, and returns that error's
// message.
func fill(t *testing.T, register func(id string) error) string {
	t.Helper()
	for i := range 1000 {
		if err := register(fmt.Sprint("leak-", i)); err != nil {
			if mvcc.CodeOf(err) != mvcc.DiskFull {
				t.Fatal(err)
			}
			return err.Error()
		}
	}
	t.Fatal("nothing was refused")
	return ""
}

func TestMemoryRefusesTheHeaviest(t *testing.T) {
	const limit = 2 << 20
	var r *Registry
	service := func(name, id, token string) error {
		return r.AddService(t.Context(), authorizer, instance(name, id, token), false)
	}
	for group, c := range map[string]struct {
		leak       func(id string) error
		percent    int64
		otherToken string
	}{
		`the instances of service "shop"`: {func(id string) error { return service("shop", id, "") }, 75, ""},
		"those with this token":           {func(id string) error { return service(id, id, "secret") }, 87, ""},
		"those without a token":           {func(id string) error { return service(id, id, "") }, 87, "other"},
		"the node's checks":               {func(id string) error { return r.AddCheck(t.Context(), authorizer, ttl(id)) }, 75, ""},
	} {
		r = open(t, Config{Memory: limitOf(limit)})
		text := fill(t, c.leak)
		if !strings.Contains(text, group) || !strings.Contains(text, "2097152 bytes (limits.memory_bytes)") || strings.Contains(text, "secret") {
			t.Errorf("%s: got %q", group, text)
		}
		u, _ := r.MemoryUsage()
		if percent := u.Bytes * 100 / u.Capacity; percent > c.percent || percent < c.percent-2 || u.Refused != 1 || u.Capacity > limit/4 {
			t.Errorf("%s: refused at %+v, want %d%%", group, u, c.percent)
		}
		add(t, r, instance("db", "db", c.otherToken))
	}
}

func TestMemoryAboveTheLimit(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	r := open(t, Config{DataDir: dir})
	for _, id := range []string{"a", "b", "c"} {
		add(t, r, instance("shop", id, ""))
	}
	var log strings.Builder
	r = open(t, Config{DataDir: dir, Memory: limitOf(32 << 10), Logger: slog.New(slog.NewTextHandler(&log, nil))})
	expect(t, "after the restart", ids(r), "a b c")
	if !strings.Contains(log.String(), "registrations exceed the memory limit") {
		t.Errorf("the log has no warning: %q", log.String())
	}
	changed := func(version, token string) error {
		reg := instance("shop", "a", token)
		reg.Service.Meta["version"] = version
		return r.AddService(ctx, authorizer, reg, true)
	}
	otherCheck := instance("shop", "c", "")
	otherCheck.Checks[0].ID = "d"
	for i, c := range []struct {
		err     error
		refused bool
	}{
		{r.AddService(ctx, authorizer, instance("db", "db", ""), false), true},
		{changed("9", ""), false},
		{changed("10.0.0", "rotated"), false},
		{changed(strings.Repeat("1", 100), ""), false},
		{changed(strings.Repeat("1", 200), ""), true}, // small changes do not add up
		{r.UpdateTTL(ctx, authorizer, "a", health.Passing, strings.Repeat("x", 4000)), false},
		{changed("9", ""), false},
		{r.AddService(ctx, authorizer, otherCheck, false), true},
		{r.AddService(ctx, authorizer, otherCheck, true), false},
		{r.SetServiceMaintenance(ctx, authorizer, "b", true, strings.Repeat("x", freeReasonBytes+1)), true},
		{r.SetServiceMaintenance(ctx, authorizer, "b", true, strings.Repeat("x", freeReasonBytes)), false},
		{r.Load([]check.Registration{web("file")}, nil), false},
		{r.Load(nil, nil), false},
		{r.RemoveService(ctx, authorizer, "a"), false},
		{r.RemoveService(ctx, authorizer, "b"), false},
	} {
		if (c.err != nil) != c.refused {
			t.Errorf("step %d: got %v", i, c.err)
		}
	}
	expect(t, "on disk", ids(open(t, Config{DataDir: dir})), "c")
	if err := r.RemoveService(ctx, authorizer, "c"); err != nil || r.used.total != 0 || len(r.used.tokens)+len(r.used.services) > 0 {
		t.Errorf("without registrations: %v, %+v", err, r.used)
	}
	add(t, r, instance("db", "db", ""))
}

func TestMemoryCountsOutputsAndRenames(t *testing.T) {
	r := open(t, Config{})
	add(t, r, instance("db", "db", ""))
	add(t, r, instance("shop", "shop", ""))
	before, _ := r.MemoryUsage()
	if err := r.UpdateTTL(t.Context(), authorizer, "shop", health.Passing, strings.Repeat("x", 1000)); err != nil {
		t.Fatal(err)
	}
	renamed := instance("mall", "shop", "")
	renamed.Checks = nil
	add(t, r, renamed)
	if u, heaviest := r.MemoryUsage(); u.Bytes != before.Bytes+2000 || heaviest != "mall" || len(r.used.services) != 2 {
		t.Errorf("%d bytes became %+v, with the heaviest service %q", before.Bytes, r.used, heaviest)
	}
}

// Thousands of ordinary instances of one service fit into 128 MiB, and take no more than their estimate.
func TestMemoryEstimateCoversTheHeap(t *testing.T) {
	live := func() int64 { runtime.GC(); return memory.Live() }
	for count, d := range map[int64]check.Definition{4500: {TTL: time.Hour}, 3500: {HTTP: "http://127.0.0.1:1/health", Interval: time.Hour}} {
		synctest.Test(t, func(t *testing.T) { // no time passes, so no check runs
			r, before := open(t, Config{Memory: limitOf(128 << 20)}), live()
			d.Status = health.Passing
			for i := range count {
				reg := instance("shop", fmt.Sprint("shop-", i), "")
				reg.Checks[0] = d
				add(t, r, reg)
			}
			defer running(r, newFakeCatalog())()
			synctest.Wait()
			u, _ := r.MemoryUsage()
			heap := live() - before
			t.Logf("%s: heap %d, estimate %d per instance", d.Kind(), heap/count, u.Bytes/count)
			if heap > u.Bytes {
				t.Errorf("%s: the heap has grown by %d bytes, but the estimate is %d", d.Kind(), heap, u.Bytes)
			}
		})
	}
}
