package agent_test

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// setInstance registers an instance of a service with a check on node number n.
func setInstance(t *testing.T, a *agenttest.Agent, service string, n int, status health.Status) {
	t.Helper()
	a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "n%d", "Address": "192.0.2.1", "Service": {"Service": %q},
		"Check": {"CheckID": %[2]q, "Name": "check", "ServiceID": %[2]q, "Status": %q}}`, n, service, status))
}

// cachedEquals returns an error unless a client agent's cache has the same result as a server.
func cachedEquals(ctx context.Context, client, server *agenttest.Agent, token, service string) error {
	o, q := mvcc.ReadOptions{Mode: mvcc.Stale, Token: token}, &health.ServiceQuery{Service: service}
	want, _, err := server.Store().Read(ctx, o, q)
	if err != nil {
		return err
	}
	got, _, err := client.Store().Cached().Read(ctx, o, q)
	return integration.Check(err == nil && reflect.DeepEqual(got, want), "the copy of %s differs: %v", service, err)
}

func TestSubscriptionSendsDifferences(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 1, integration.DefaultDeny()...)
		server, client := c.Leader(), c.Clients[0]
		for n := range 200 {
			setInstance(t, server, "web", n, health.Passing)
		}
		filtered := integration.Grant(t, server, 1, `service "web" { policy = "read" } node_prefix "n1" { policy = "read" }`)
		equal := func() {
			t.Helper()
			time.Sleep(100 * time.Millisecond)
			for _, token := range []string{integration.ManagementToken, filtered} {
				if err := cachedEquals(t.Context(), client, server, token, "web"); err != nil {
					t.Fatal(err)
				}
			}
		}
		equal()
		time.Sleep(time.Second)
		before := c.Net.Received(client.Name)
		for _, status := range []health.Status{health.Critical, health.Passing, health.Warning} {
			setInstance(t, server, "web", 10, status)
			equal()
		}
		if bytes := c.Net.Received(client.Name) - before; bytes > 6000 {
			t.Errorf("the agent received %d bytes for three changes", bytes)
		}

		// After its connection is reset, the client agent must return to the same server.
		time.Sleep(time.Minute) // until the client agent uses its preferred server
		used := c.Servers[slices.IndexFunc(c.Servers, func(s *agenttest.Agent) bool { return s.Waiting() > 0 })]
		c.Net.Reset(client.Name, used.Name)
		if time.Sleep(time.Second); used.Waiting() == 0 {
			t.Error("the agent has moved to another server")
		}

		// When that server stops, the next server must recognize the results that the agent already
		// has, and not send them again.
		before = c.Net.Received(client.Name)
		if err := used.Stop(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		server = c.Leader()
		setInstance(t, server, "web", 10, health.Critical)
		equal()
		if bytes := c.Net.Received(client.Name) - before; bytes > 10_000 {
			t.Errorf("the agent received %d bytes across a failover", bytes)
		}
	})
}

func TestSubscriptionFollowsPermissions(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1, integration.DefaultDeny()...)
		server, client := c.Servers[0], c.Clients[0]
		services := []string{"a", "b", "c"}
		for n, service := range services {
			setInstance(t, server, service, n, health.Passing)
		}
		const all = `service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }`
		other := integration.Grant(t, server, 2, `service "a" { policy = "read" } node "n0" { policy = "read" }`)
		var token string
		for _, rules := range []string{all, `service "b" { policy = "read" } node "n1" { policy = "read" }`, "", all} {
			token = integration.Grant(t, server, 1, rules)
			time.Sleep(600 * time.Millisecond)
			for _, service := range services {
				for _, token := range []string{token, other, integration.ManagementToken} {
					if err := cachedEquals(t.Context(), client, server, token, service); err != nil {
						t.Errorf("with the rules %q: %v", rules, err)
					}
				}
			}
		}
		if err := server.Apply(t.Context(), integration.ManagementToken, &acl.DeleteToken{Accessor: token}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(600 * time.Millisecond)
		for _, service := range services {
			_, _, err := client.Store().Cached().Read(t.Context(), mvcc.ReadOptions{Mode: mvcc.Stale, Token: token}, &health.ServiceQuery{Service: service})
			if mvcc.CodeOf(err) != mvcc.Denied {
				t.Errorf("%s is served with a deleted token: %v", service, err)
			}
		}
	})
}

func TestSubscriptionBlocksAndEnds(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1)
		server, client := c.Servers[0], c.Clients[0]
		setInstance(t, server, "web", 0, health.Passing)
		for _, q := range []any{&health.ServiceQuery{Service: "web"}, &health.ServiceQuery{Service: "none"}, &catalog.NodeQuery{Name: "n0"}} {
			o := mvcc.ReadOptions{Mode: mvcc.Stale, Wait: time.Minute}
			want, first, _ := client.Forward().Read(t.Context(), o, q)
			server.Put(t, "/v1/kv/unrelated", fmt.Sprint(q))
			for _, o.Index = range []uint64{first.Index, first.Index + 1000} {
				began := time.Now()
				got, meta, err := client.Forward().Read(t.Context(), o, q)
				if err != nil || !reflect.DeepEqual(got, want) || meta.Index < first.Index || !meta.KnownLeader || time.Since(began).Round(time.Second) != o.Wait {
					t.Errorf("%+v at index %d returned %+v, %v after %v", q, o.Index, meta, err, time.Since(began))
				}
			}
		}
		if server.Waiting() == 0 {
			t.Error("the queries did not use the subscription")
		}
		time.Sleep(time.Minute)
		if n := server.Waiting(); n != 0 {
			t.Errorf("%d queries without readers are still subscribed", n)
		}
	})
}

func TestUnrelatedChangesWakeNoReader(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 0)
		a := c.Servers[0]
		setInstance(t, a, "web", 0, health.Passing)
		setInstance(t, a, "web", 1, health.Passing)
		time.Sleep(time.Minute)
		for n, q := range []any{&catalog.Nodes{}, &health.NodeChecks{Node: "n3"}} {
			_, meta, _ := a.Store().Read(t.Context(), mvcc.ReadOptions{}, q)
			setInstance(t, a, fmt.Sprint("before", n), 1, health.Passing)
			returned := false
			go func() {
				_, _, err := a.Store().Read(t.Context(), mvcc.ReadOptions{Index: meta.Index, Wait: time.Hour}, q)
				returned = err == nil
			}()
			synctest.Wait()
			woken := a.Woken()
			setInstance(t, a, fmt.Sprint("during", n), 1, health.Critical)
			if synctest.Wait(); returned || a.Woken() != woken {
				t.Errorf("%T was woken", q)
			}
			setInstance(t, a, "web", 2+n, health.Passing)
			if synctest.Wait(); !returned {
				t.Errorf("%T missed a change", q)
			}
		}
	})
}

// A client agent must move its subscription to another server if its current server is cut off from
// the other servers.
func TestSubscriptionLeavesALaggingServer(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 1)
		client := c.Clients[0]
		setInstance(t, c.Leader(), "web", 0, health.Passing)
		c.Eventually("the agent has the service", func() error { return cachedEquals(t.Context(), client, c.Leader(), "", "web") })
		time.Sleep(time.Second)
		used := slices.IndexFunc(c.Servers, func(s *agenttest.Agent) bool { return s.Waiting() > 0 })
		a, b := c.Servers[(used+1)%3], c.Servers[(used+2)%3]
		c.Net.Part([]string{c.Servers[used].Name}, []string{a.Name, b.Name})
		time.Sleep(5 * time.Second)
		setInstance(t, a, "web", 0, health.Critical)
		time.Sleep(time.Second)
		if err := cachedEquals(t.Context(), client, a, "", "web"); err != nil {
			t.Error(err)
		}
	})
}
