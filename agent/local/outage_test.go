package local

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
)

var errNoLeader = &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}

// writeOnly is a fake catalog as seen by a token that may not read any service.
type writeOnly struct{ *fakeCatalog }

func (c writeOnly) NodeServices(ctx context.Context, o mvcc.ReadOptions, q *catalog.NodeServices) (*catalog.NodeDetail, mvcc.Meta, error) {
	detail, meta, err := c.fakeCatalog.NodeServices(ctx, o, q)
	if detail != nil {
		detail.Services = nil
	}
	return detail, meta, err
}

func (writeOnly) NodeChecks(context.Context, mvcc.ReadOptions, *health.NodeChecks) ([]*health.Check, mvcc.Meta, error) {
	return nil, mvcc.Meta{}, nil
}

func expectRows(t *testing.T, about string, cat *fakeCatalog, want string) {
	t.Helper()
	synctest.Wait()
	services, checks := cat.rows()
	expect(t, about, fmt.Sprintf("%d instances, %d checks", services, checks), want)
}

func TestChangesDuringAnOutageArriveSoon(t *testing.T) {
	for name, first := range map[string]func(*Registry){"by a retry": func(*Registry) {}, "by a full sync": (*Registry).Replaced} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cat, r := newFakeCatalog(), open(t, Config{})
				defer running(r, writeOnly{cat})()
				add(t, r, web("removed", ttl("a")))
				add(t, r, web("redeployed", ttl("b")))
				time.Sleep(2 * ReplacedInterval)
				cat.setDown(errNoLeader)
				for _, id := range []string{"removed", "redeployed"} {
					if err := r.RemoveService(t.Context(), authorizer, id); err != nil {
						t.Fatal(err)
					}
				}
				add(t, r, web("redeployed"))
				synctest.Wait()
				cat.setDown(nil)
				first(r)
				time.Sleep(2 * pushRetry)
				expectRows(t, "after the outage", cat, "1 instances, 0 checks")
			})
		})
	}
}

func TestRejectedChecksHideTheirInstance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cat, r := newFakeCatalog(), open(t, Config{})
		defer running(r, cat)()
		up := ttl("up")
		up.Status = health.Passing
		add(t, r, web("old", up))
		synctest.Wait()
		cat.setFault(func(c *health.Register) error {
			if len(c.Checks) > 0 {
				return &mvcc.Error{Code: mvcc.Denied, Text: "Permission denied"}
			}
			return nil
		})
		add(t, r, web("new", ttl("starting")))
		expectRows(t, "a new instance whose check is rejected", cat, "1 instances, 1 checks")
		moved := web("new", ttl("starting"))
		moved.Service.Port++
		add(t, r, moved)
		expectRows(t, "its next registration", cat, "1 instances, 1 checks")
		update(t, r, "up", health.Critical, "")
		expectRows(t, "a failure that is rejected", cat, "0 instances, 0 checks")
		cat.setFault(nil)
		time.Sleep(2 * FullSyncInterval)
		expectRows(t, "when they are accepted", cat, "2 instances, 2 checks")
	})
}

// After a restart, a check keeps the status that the catalog has until its first run ends. The test
// acts as the check's target, so it controls when that happens.
func TestRestartKeepsTheCatalogsStatusUntilTheFirstRun(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	probe := check.Definition{ID: "up", Name: "up", HTTP: "http://" + listener.Addr().String(), Interval: time.Hour, Timeout: time.Hour}
	cat := newFakeCatalog()
	start := func() (*Registry, net.Conn, func()) {
		r := open(t, Config{})
		if err := r.Load([]check.Registration{web("web-1", probe)}, nil); err != nil {
			t.Fatal(err)
		}
		stop := running(r, cat)
		_ = listener.(*net.TCPListener).SetDeadline(time.Now().Add(10 * time.Second))
		conn, err := listener.Accept()
		if err != nil {
			t.Fatalf("the check did not run at the start: %v", err)
		}
		_, _ = conn.Read(make([]byte, 4096))
		return r, conn, stop
	}
	awaitStatus := func(r *Registry, want health.Status) {
		t.Helper()
		for limit := time.Now().Add(10 * time.Second); cat.status("up") != want; r.syncer.await(t.Context()) {
			if time.Now().After(limit) {
				t.Fatalf("the catalog has %q, want %q", cat.status("up"), want)
			}
		}
	}
	r, conn, stop := start()
	_, _ = conn.Write([]byte("HTTP/1.0 200 OK\r\n\r\n"))
	_ = conn.Close()
	awaitStatus(r, health.Passing)
	stop()

	r, conn, stop = start()
	defer stop()
	tagged := web("web-1", probe)
	tagged.Service.Tags = []string{"v2"}
	if err := r.Load([]check.Registration{tagged}, nil); err != nil {
		t.Fatal(err)
	}
	for len(cat.service("web-1").Tags) == 0 {
		r.syncer.await(t.Context())
	}
	expect(t, "before the first result", string(cat.status("up")), "passing")
	_ = conn.Close()
	awaitStatus(r, health.Critical)
}

// tokenChecked is a fake catalog that allows only one token to read other nodes.
type tokenChecked struct{ *blockingCatalog }

func (c tokenChecked) NodeChecks(ctx context.Context, o mvcc.ReadOptions, q *health.NodeChecks) ([]*health.Check, mvcc.Meta, error) {
	if q.Node != testNode.Name && o.Token != "valid" {
		return nil, mvcc.Meta{}, &mvcc.Error{Code: mvcc.Denied, Text: "ACL not found"}
	}
	return c.blockingCatalog.NodeChecks(ctx, o, q)
}

func TestReloadGivesAnAliasItsNewToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := open(t, Config{})
		cat := newBlockingCatalog()
		cat.change(func() { cat.two.checks["up"] = &health.Check{Node: "two", ID: "up", Status: health.Passing} })
		defer running(r, tokenChecked{cat})()
		for _, token := range []string{"deleted", "valid"} {
			if err := r.Load(nil, []check.Definition{{ID: "db", AliasNode: "two", Token: token}}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		expect(t, "with the new token", states(r), "db=passing")
	})
}

func TestRegisteringAgainDefersTheRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := open(t, Config{})
		defer running(r, newFakeCatalog())()
		starting := ttl("up")
		starting.DeregisterCriticalServiceAfter = 10 * time.Minute
		for range 2 {
			add(t, r, web("web-1", starting))
			time.Sleep(9 * time.Minute)
		}
		expect(t, "9 minutes after the second registration", ids(r), "web-1")
		time.Sleep(2 * time.Minute)
		expect(t, "11 minutes after it", ids(r), "")
	})
}

// slowRemovals is a catalog that takes a second for each removal.
type slowRemovals struct{ *fakeCatalog }

func (c slowRemovals) Deregister(ctx context.Context, o mvcc.WriteOptions, d *catalog.Deregister) error {
	time.Sleep(time.Second)
	return c.fakeCatalog.Deregister(ctx, o, d)
}

func TestChecksDoNotLeaveBeforeTheirInstance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cat, r := newFakeCatalog(), open(t, Config{})
		defer running(r, slowRemovals{cat})()
		add(t, r, web("x", ttl("a")))
		add(t, r, web("y", ttl("b")))
		synctest.Wait()
		cat.wrote()
		for _, id := range []string{"x", "y"} {
			go func() { _ = r.RemoveService(t.Context(), authorizer, id) }()
			synctest.Wait()
		}
		time.Sleep(5 * time.Second)
		expect(t, "the removals", cat.wrote(), "-x -y")
	})
}

func TestMaintenanceEndsAfterEarlierChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cat, r := newFakeCatalog(), open(t, Config{})
		defer running(r, slowRemovals{cat})()
		moved := web("y")
		add(t, r, web("x"))
		add(t, r, moved)
		if err := r.SetNodeMaintenance(t.Context(), authorizer, true, ""); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		cat.wrote()
		moved.Service.Port++
		var changes sync.WaitGroup
		for _, change := range []func(){
			func() { _ = r.RemoveService(t.Context(), authorizer, "x") },
			func() { add(t, r, moved) },
			func() { _ = r.SetNodeMaintenance(t.Context(), authorizer, false, "") },
		} {
			changes.Go(change)
			synctest.Wait()
		}
		changes.Wait()
		r.syncer.await(t.Context())
		expect(t, "the writes", cat.wrote(), "-x +y -_node_maintenance")
	})
}
