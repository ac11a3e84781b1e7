package local

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestMaintenance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		folder := t.TempDir()
		cat := newFakeCatalog()
		r := open(t, Config{DataDir: folder})
		stop := running(r, cat)
		defer stop()
		service := func(on bool, reason string) {
			t.Helper()
			if err := r.SetServiceMaintenance(t.Context(), authorizer, "web-1", on, reason); err != nil {
				t.Fatal(err)
			}
		}
		node := func(on bool, reason string) {
			t.Helper()
			if err := r.SetNodeMaintenance(t.Context(), authorizer, on, reason); err != nil {
				t.Fatal(err)
			}
		}
		err := r.SetServiceMaintenance(t.Context(), authorizer, "none", true, "")
		if mvcc.CodeOf(err) != mvcc.Unknown || !strings.HasPrefix(err.Error(), `Unknown service ID "none".`) {
			t.Errorf("unknown service: %v", err)
		}
		add(t, r, web("web-1"))
		synctest.Wait()
		cat.wrote()

		service(true, "new disk")
		service(true, "other")
		node(true, "")
		expect(t, "on", cat.wrote(), "+_service_maintenance:web-1=critical +_node_maintenance=critical")
		add(t, r, web("web-1"))
		if err := r.AddService(t.Context(), authorizer, web("web-1"), true); err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		again := reopen(t, folder, &log)
		for about, registry := range map[string]*Registry{"now": r, "after a restart": again} {
			expect(t, about, states(registry), "_node_maintenance=critical _service_maintenance:web-1=critical")
			c := registry.Checks()[1]
			expect(t, about, strings.Join([]string{c.Type, c.Name, c.Notes, c.ServiceName, c.Interval, c.Timeout}, "|"),
				"maintenance|Service Maintenance Mode|new disk|web||")
			if err := registry.Load(nil, nil); err != nil {
				t.Fatal(err)
			}
			expect(t, about+", reloaded", states(registry), "_node_maintenance=critical _service_maintenance:web-1=critical")
		}
		service(false, "")
		service(false, "")
		node(false, "")
		expect(t, "off", states(r)+cat.wrote(), "-_service_maintenance:web-1 -_node_maintenance")
		service(true, "")
		if err := r.RemoveService(t.Context(), authorizer, "web-1"); err != nil {
			t.Fatal(err)
		}
		expect(t, "it goes with its service", states(r)+listFiles(t, folder), "")
	})
}

func TestNodeMaintenanceOutlastsThrottledChanges(t *testing.T) {
	moved := web("a", ttl("up"))
	moved.Service.Port++
	for name, c := range map[string]struct {
		change        func(*testing.T, *Registry)
		during, after string
	}{
		"a new port":     {func(t *testing.T, r *Registry) { add(t, r, moved) }, "", "+a -_node_maintenance"},
		"a failure":      {func(t *testing.T, r *Registry) { update(t, r, "up", health.Critical, "") }, "", "+up=critical -_node_maintenance"},
		"a new output":   {func(t *testing.T, r *Registry) { update(t, r, "up", health.Passing, "fine") }, "-_node_maintenance", "+up=passing"},
		"a new instance": {func(t *testing.T, r *Registry) { add(t, r, web("b")) }, "-_node_maintenance", "+b"},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, cat := open(t, Config{}), newFakeCatalog()
			defer running(r, cat)()
			maintain := func(on bool) {
				if err := r.SetNodeMaintenance(t.Context(), mvcc.WriteOptions{Token: "operator"}, on, ""); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
			}
			wrote := func() string {
				return strings.TrimSpace(strings.ReplaceAll(cat.wrote(), "+_node_maintenance=critical", ""))
			}
			add(t, r, web("a", ttl("up")))
			update(t, r, "up", health.Passing, "")
			maintain(true)
			cat.wrote()
			cat.setFault(func(*health.Register) error { return &mvcc.Error{Code: mvcc.RetryLater} })
			c.change(t, r)
			maintain(false)
			expect(t, name+", during the rate limit", wrote(), c.during)
			cat.setFault(nil)
			settle(FullSyncInterval)
			expect(t, name+", afterwards", wrote(), c.after)
		})
	}
}
