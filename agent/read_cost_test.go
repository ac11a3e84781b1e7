package agent_test

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
)

func mustRead(t *testing.T, a *agenttest.Agent, o mvcc.ReadOptions, q any) (any, uint64) {
	t.Helper()
	value, meta, err := a.Store().Read(t.Context(), o, q)
	if err != nil {
		t.Fatal(err)
	}
	return value, meta.Index
}

func TestDefaultBlockingQueryGetsDifferences(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 2, integration.DefaultDeny()...)
		server, q := c.Servers[0], &health.ServiceQuery{Service: "web"}
		for n := range 200 {
			setInstance(t, server, "web", n, health.Passing)
		}
		filtered := integration.Grant(t, server, 1, `service "web" { policy = "read" } node_prefix "n1" { policy = "read" }`)
		for _, token := range []string{integration.ManagementToken, filtered} {
			follow := func(client *agenttest.Agent) (bytes int) {
				before := c.Net.Received(client.Name)
				got, _ := mustRead(t, client, mvcc.ReadOptions{Token: token, Index: 1, Wait: time.Minute}, q)
				if want, _ := mustRead(t, server, mvcc.ReadOptions{Token: token}, q); !reflect.DeepEqual(got, want) {
					t.Errorf("the result at %s differs from the server's", client.Name)
				}
				return c.Net.Received(client.Name) - before
			}
			whole, changes := min(follow(c.Clients[0]), follow(c.Clients[1])), 0
			for _, status := range []health.Status{health.Critical, health.Passing, health.Warning} {
				setInstance(t, server, "web", 10, status)
				changes += follow(c.Clients[0])
			}
			if changes += follow(c.Clients[1]); changes > whole/3 { // that agent gets three steps at once
				t.Errorf("the agents received %d bytes for three changes of a result of %d", changes, whole)
			}
		}
	})
}

func TestCatalogWatchIgnoresChecks(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1)
		server := c.Servers[0]
		for _, a := range c.Agents() {
			for _, mode := range []mvcc.Mode{mvcc.Default, mvcc.Stale} {
				q := &catalog.Instances{Service: fmt.Sprint(a.Name, mode)}
				setInstance(t, server, q.Service, 1, health.Passing)
				_, index := mustRead(t, a, mvcc.ReadOptions{}, q)
				time.AfterFunc(time.Second, func() { setInstance(t, server, q.Service, 1, health.Critical) })
				time.AfterFunc(2*time.Second, func() { setInstance(t, server, q.Service, 2, health.Passing) })
				began := time.Now()
				got, _ := mustRead(t, a, mvcc.ReadOptions{Mode: mode, Index: index, Wait: time.Minute}, q)
				if n := len(got.([]*catalog.Instance)); n != 2 || time.Since(began) > 3*time.Second {
					t.Errorf("a %v watch at %s returned %d instances after %v", mode, a.Name, n, time.Since(began))
				}
				time.Sleep(2 * time.Second)
			}
		}
	})
}

// A client can send a blocking query with an index that is ahead of its server's, because it has a
// result that this server has not seen yet. The server must then respond at its next change, even
// if that change leaves the server's own result the same.
func TestCatalogWatchAheadOfItsServer(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1)
		server := c.Servers[0]
		for _, a := range c.Agents() {
			q := &catalog.Instances{Service: a.Name}
			setInstance(t, server, q.Service, 1, health.Passing)
			_, index := mustRead(t, a, mvcc.ReadOptions{}, q)
			server.Put(t, "/v1/kv/"+a.Name, "")
			time.AfterFunc(time.Second, func() { setInstance(t, server, q.Service, 1, health.Critical) })
			began := time.Now()
			if mustRead(t, a, mvcc.ReadOptions{Mode: mvcc.Stale, Index: index + 1, Wait: time.Minute}, q); time.Since(began) > 2*time.Second {
				t.Errorf("the watch at %s returned after %v", a.Name, time.Since(began))
			}
			time.Sleep(2 * time.Second)
		}
	})
}

func TestClientsShareThePreparedResult(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		server := agenttest.StartCluster(t, 1, 0, integration.DefaultDeny()...).Servers[0]
		o := mvcc.ReadOptions{Token: integration.Grant(t, server, 1, `service "web" { policy = "read" } node_prefix "n" { policy = "read" }`)}
		integration.AwaitResponse(t, server, `POST /v1/query {"Name": "q", "Service": {"Service": "web"}}`, 200, "ID")
		execute := func(agent, near string) *prepared.Found {
			found, _ := mustRead(t, server, o, &prepared.Execute{Name: "q", Agent: agent, Address: agent, Near: near})
			return found.(*prepared.Found)
		}
		setInstance(t, server, "web", 1, health.Passing)
		setInstance(t, server, "web", 2, health.Passing)
		if execute("n1", "") != execute("n2", "") {
			t.Error("the result was computed for each client")
		}
		if execute("n1", "_agent").Distances[0] != 0 || execute("n2", "_agent").Distances[1] != 0 {
			t.Error("a client got the distances of another")
		}
		if setInstance(t, server, "web", 1, health.Critical); len(execute("n1", "").Entries) != 1 {
			t.Error("the result keeps a failed instance")
		}
	})
}
