package local

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/testenv"
)

// probeTime is how long a TCP check takes to pass in a registry that [configured] has created.
const probeTime = 3 * time.Second

var slowProbe = check.Definition{ID: "probe", TCP: "192.0.2.1:80", Interval: time.Minute}

// configured returns the registry of an agent that starts with services in its configuration.
func configured(t *testing.T, folder string, services ...check.Registration) *Registry {
	t.Helper()
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		select {
		case <-time.After(probeTime):
		case <-ctx.Done():
		}
		conn, peer := net.Pipe()
		return conn, peer.Close()
	}
	r, err := newRegistry(Config{Node: testNode, DataDir: folder, Network: dialFunc(dial), Logger: slog.New(slog.DiscardHandler)})
	if err == nil {
		err = r.Load(services, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func aliasOf(id, target string) check.Registration {
	return web(id, check.Definition{ID: id, AliasService: target})
}

func TestTTLCheckFromFileKeepsItsReport(t *testing.T) {
	for _, c := range []struct {
		name        string
		down, after time.Duration
		reports     bool // before the checks run
		want        string
	}{
		{name: "within its TTL", down: 30 * time.Second, after: 29 * time.Second, want: "warning: busy"},
		{name: "expired after the start", down: 30 * time.Second, after: 32 * time.Second, want: "critical: " + check.ExpiredOutput("busy")},
		{name: "expired before the start", down: time.Minute, want: "critical: "},
		{name: "renewed during the start", down: 30 * time.Second, after: 59 * time.Second, reports: true, want: "passing: new"},
	} {
		synctest.Test(t, func(t *testing.T) {
			folder, service := t.TempDir(), web("web-1", check.Definition{ID: "a", TTL: time.Minute, Status: health.Passing})
			update(t, configured(t, folder, service), "a", health.Warning, "busy")
			time.Sleep(c.down)
			r := configured(t, folder, service)
			if c.reports {
				update(t, r, "a", health.Passing, "new")
			}
			defer running(r, newFakeCatalog())()
			settle(c.after)
			expect(t, c.name, said(r, "a"), c.want)
		})
	}
}

func TestRebootEndsResults(t *testing.T) {
	const kept, ended = "api=warning failed=critical file=warning patient=warning probe=passing",
		"api=critical failed=critical file=critical patient=passing probe=critical"
	for _, c := range []struct{ name, before, after, want string }{
		{"a restart", "1", "1", kept},
		{"a reboot", "1", "2", ended},
		{"a record without a boot ID", "", "2", kept},
		{"a host without a boot ID", "1", "", kept},
	} {
		synctest.Test(t, func(t *testing.T) {
			folder := t.TempDir()
			passing := func(id string) check.Definition {
				return check.Definition{ID: id, TTL: time.Hour, Status: health.Passing}
			}
			start := func(boot string) *Registry {
				r, err := newRegistry(Config{Node: testNode, DataDir: folder, Logger: slog.New(slog.DiscardHandler)})
				if err != nil {
					t.Fatal(err)
				}
				r.boot = boot
				if err := r.Load([]check.Registration{web("web-1", ttl("file"), passing("patient"), passing("failed"))}, nil); err != nil {
					t.Fatal(err)
				}
				return r
			}
			r := start(c.before)
			add(t, r, web("web-2", passing("api"), slowProbe))
			for _, id := range []string{"api", "file", "patient"} {
				update(t, r, id, health.Warning, "")
			}
			update(t, r, "failed", health.Critical, "")
			r.runners.recordResult("probe", health.Passing, "", false)
			if err := r.SetNodeMaintenance(t.Context(), authorizer, true, ""); err != nil {
				t.Fatal(err)
			}
			for range 2 {
				expect(t, c.name, states(start(c.after)), "_node_maintenance=critical "+c.want)
			}
		})
	}
}

func TestRegistryKnowsTheBootID(t *testing.T) {
	testenv.RequireLinux(t, "the boot ID in /proc")
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	expect(t, "the boot ID", open(t, Config{}).boot, strings.TrimSpace(string(id)))
}

// A saved result must not be restored if its ID now belongs to another kind of check: a TTL check
// from a file instead of a polled check, or the reverse.
func TestResultOfAnotherKindIsNotRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		folder := t.TempDir()
		r := configured(t, folder)
		add(t, r, web("web-1", slowProbe))
		r.runners.recordResult("probe", health.Passing, "", false)
		r = configured(t, folder, web("web-1", ttl("probe")))
		expect(t, "the TTL check", states(r), "probe=critical")
		update(t, r, "probe", health.Passing, "")
		expect(t, "the TCP check", states(configured(t, folder, web("web-1", slowProbe))), "probe=critical")
	})
}

func TestAliasWaitsForItsTargetAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cat, folder := newFakeCatalog(), t.TempDir()
		services := []check.Registration{web("web-1", slowProbe), aliasOf("near", "web-1"), aliasOf("far", "near")}
		const passing = "client=passing far=passing near=passing probe=passing"
		r := configured(t, folder, services...)
		stop := running(r, cat)
		add(t, r, aliasOf("client", "far"))
		settle(2 * probeTime)
		expect(t, "before the restart", states(r), passing)
		stop()
		cat.wrote()

		cat.setDown(&mvcc.Error{Code: mvcc.NoLeader}) // the checks start before the first sync
		r = configured(t, folder, services...)
		defer running(r, cat)()
		settle(time.Millisecond)
		cat.setDown(nil)
		settle(2 * probeTime)
		expect(t, "after the restart", states(r), passing)
		if wrote := cat.wrote(); strings.Contains(wrote, "critical") {
			t.Errorf("the catalog got %s", wrote)
		}
	})
}

func TestAliasDoesNotWaitInVain(t *testing.T) {
	passingAlias := func(id, target string) check.Registration {
		return web(id, check.Definition{ID: id, AliasService: target, Status: health.Passing})
	}
	for name, c := range map[string]struct {
		services []check.Registration
		want     string
	}{
		"another check fails": {[]check.Registration{web("web-1", slowProbe, ttl("ttl")), passingAlias("a", "web-1")}, `critical: Aliased check`},
		"a cycle":             {[]check.Registration{aliasOf("a", "b"), aliasOf("b", "c"), aliasOf("c", "a")}, `critical: Aliased check`},
		"a cycle elsewhere":   {[]check.Registration{aliasOf("a", "b"), aliasOf("b", "c"), aliasOf("c", "b")}, `critical: Aliased check`},
		"no target":           {[]check.Registration{passingAlias("a", "b")}, `critical: Service b could not be found`},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := configured(t, "", c.services...)
			defer running(r, newFakeCatalog())()
			synctest.Wait()
			if got := said(r, "a"); !strings.HasPrefix(got, c.want) {
				t.Errorf("%s: got %q, want %q", name, got, c.want)
			}
		})
	}
}

func TestAwaitChecks(t *testing.T) {
	for _, c := range []struct {
		name, id, service string
		known, idle       bool // the catalog has a result; the registry does not run
		want              string
	}{
		{name: "the first result", id: "web-1", want: "passing after 3s"},
		{name: "by name", service: "web", want: "passing after 3s"},
		{name: "the catalog's result", id: "web-1", known: true, want: "passing after 0s"},
		{name: "no result", id: "web-1", idle: true, want: "critical after 10s"},
		{name: "another instance", id: "web-2", want: "critical after 0s"},
	} {
		synctest.Test(t, func(t *testing.T) {
			cat, services := newFakeCatalog(), []check.Registration{web("web-1", slowProbe), web("web-2", ttl("ttl"))}
			if c.known {
				stop := running(configured(t, "", services...), cat)
				settle(2 * probeTime)
				stop()
			}
			r, began := configured(t, "", services...), time.Now()
			if !c.idle {
				defer running(r, cat)()
				synctest.Wait()
				r.Moved() // the second sync finds what the first has written
			}
			r.AwaitChecks(t.Context(), c.id, c.service)
			expect(t, c.name, fmt.Sprintf("%s after %v", r.Check("probe").Status, time.Since(began).Truncate(time.Second)), c.want)
		})
	}
}

func TestDependenciesOfAliasChecks(t *testing.T) {
	remote := web("remote", check.Definition{ID: "remote", AliasNode: "two", AliasService: "a"})
	r := configured(t, "", aliasOf("a", "b"), aliasOf("b", "c"), aliasOf("c", "b"), remote)
	for pair, want := range map[[2]string]bool{{"a", "c"}: true, {"b", "b"}: true, {"b", "a"}: false, {"remote", "a"}: false} {
		if got := r.dependsOn(r.checks[pair[0]], pair[1], map[string]bool{}); got != want {
			t.Errorf("%s depends on %s: %t", pair[0], pair[1], got)
		}
	}
}
