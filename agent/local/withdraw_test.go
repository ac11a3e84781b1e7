package local

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
)

func (f *fakeCatalog) refuse(code mvcc.Code, selects func(*health.Register) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fault = func(c *health.Register) error {
		if selects(c) {
			return &mvcc.Error{Code: code, Text: "refused"}
		}
		return nil
	}
}

func expectWrites(t *testing.T, about string, cat *fakeCatalog, want string) {
	t.Helper()
	synctest.Wait()
	expect(t, about, cat.wrote(), want)
}

func TestRefusedInstanceDelaysNothingElse(t *testing.T) {
	for _, code := range []mvcc.Code{mvcc.DiskFull, mvcc.Conflict, mvcc.NotUpgraded} {
		synctest.Test(t, func(t *testing.T) {
			r, cat := open(t, Config{}), newFakeCatalog()
			defer running(r, cat)()
			add(t, r, web("b", ttl("b")))
			add(t, r, web("c"))
			add(t, r, web("moved"))
			synctest.Wait()
			cat.wrote()
			cat.refuse(code, func(c *health.Register) bool { return c.Service != nil })
			add(t, r, web("a"))
			update(t, r, "b", health.Warning, "")
			if err := r.RemoveService(t.Context(), mvcc.WriteOptions{}, "c"); err != nil {
				t.Fatal(err)
			}
			expectWrites(t, "beside a refused instance", cat, "+b=warning -c")
			if got := r.Rejections(); len(got) != 1 || got[0].ID != "a" || got[0].Full != (code == mvcc.DiskFull) {
				t.Errorf("got %+v", got)
			}
			moved := web("moved")
			moved.Service.Port++
			add(t, r, moved)
			expectWrites(t, "an instance whose new port was refused", cat, "-moved")

			cat.refuse(code, func(*health.Register) bool { return false })
			if time.Sleep(2 * RetryInterval); code == mvcc.DiskFull {
				expectWrites(t, "with free space", cat, "+a +moved")
			}
		})
	}
}

func TestNodeChecksPrecedeInstances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, cat := open(t, Config{}), newFakeCatalog()
		add(t, r, web("a"))
		if err := r.SetNodeMaintenance(t.Context(), mvcc.WriteOptions{}, true, ""); err != nil {
			t.Fatal(err)
		}
		defer running(r, cat)()
		expectWrites(t, "the first sync", cat, "+node +_node_maintenance=critical +a,_node_maintenance=critical")
	})
}

func TestRejectedNodeCheckWithholdsInstances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, cat := open(t, Config{}), newFakeCatalog()
		defer running(r, cat)()
		cat.refuse(mvcc.Denied, func(c *health.Register) bool {
			return slices.ContainsFunc(c.Checks, func(c health.Check) bool { return c.ServiceID == "" })
		})
		add(t, r, web("a", ttl("a")))
		synctest.Wait()
		cat.wrote()
		addCheck(t, r, check.Definition{ID: "disk", Name: "disk", TTL: time.Hour})
		expectWrites(t, "a critical check", cat, "-a")
		add(t, r, web("b"))
		time.Sleep(5 * FullSyncInterval)
		expectWrites(t, "a new instance, and full syncs", cat, "-b")
		if got := r.Rejections(); len(got) != 1 || got[0].ID != "disk" {
			t.Errorf("got %+v", got)
		}
		update(t, r, "disk", health.Passing, "")
		expectWrites(t, "the check passes", cat, "+a,a=critical +b")
	})
}

// A rejected registration must not leave a wrong named port in the catalog. An added port is
// harmless, because the catalog's other ports are still right.
func TestNamedPortsThatHaveMoved(t *testing.T) {
	http, grpc := catalog.NamedPort{Name: "http", Port: 80, Default: true}, catalog.NamedPort{Name: "grpc", Port: 90}
	for name, c := range map[string]struct {
		old, next catalog.Ports
		moved     bool
	}{
		"added":      {nil, catalog.Ports{http, grpc}, false},
		"reordered":  {catalog.Ports{grpc, http}, catalog.Ports{http, grpc}, false},
		"removed":    {catalog.Ports{http, grpc}, catalog.Ports{http}, true},
		"renumbered": {catalog.Ports{http, grpc}, catalog.Ports{http, {Name: "grpc", Port: 91}}, true},
	} {
		if got := hasMoved(&catalog.Service{Port: 80, Ports: c.old}, &catalog.Service{Port: 80, Ports: c.next}); got != c.moved {
			t.Errorf("%s: hasMoved returns %t", name, got)
		}
	}
}
