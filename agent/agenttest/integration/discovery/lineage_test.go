package discovery_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

const (
	readsCatalog = `node_prefix "" { policy = "read" } service_prefix "" { policy = "read" } query_prefix "" { policy = "read" } `
	writesWeb    = readsCatalog + `service "web" { policy = "write" }`
)

// registerExternal registers an instance directly in the catalog, without an agent. If the servers
// lose such an instance, no agent's sync can confirm the loss, so a hold would keep it in the
// client agents' cached results.
func registerExternal(t *testing.T, server *agenttest.Agent, service, address string) {
	t.Helper()
	server.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": %q, "Address": %[1]q, "Service": {"Service": %q}}`, address, service))
}

// expectAddresses checks the A records of a name, once.
func expectAddresses(t *testing.T, a *agenttest.Agent, name string, want ...string) {
	t.Helper()
	var got []string
	response := integration.Lookup(t, a, name+".consul.")
	for _, record := range response.Answer {
		got = append(got, record.(*dns.A).A.String())
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s: want %v, got %s", name, want, response)
	}
}

// expectResponse checks a request of the form "METHOD PATH BODY", once.
func expectResponse(t *testing.T, a *agenttest.Agent, request string, status int, want string) {
	t.Helper()
	parts := strings.SplitN(request+" ", " ", 3)
	if got, body, err := a.Do(t.Context(), parts[0], parts[1], strings.NewReader(strings.TrimSpace(parts[2]))); got != status || !strings.Contains(body, want) {
		t.Errorf("%s: got %d %s, %v, want %d %s", request, got, body, err, status, want)
	}
}

func stopAgents(t *testing.T, agents ...*agenttest.Agent) {
	t.Helper()
	for _, a := range agents {
		if err := a.Stop(); err != nil {
			t.Fatal(err)
		}
	}
}

// recoverableCluster starts one server and one client agent. recoverServer stops the server, and
// starts it again through a recovery that keeps all its data.
func recoverableCluster(t *testing.T, options ...agenttest.Option) (server, client *agenttest.Agent, recoverServer func()) {
	dir := t.TempDir()
	c := agenttest.StartCluster(t, 1, 0, append(slices.Clone(options), agenttest.OnDisk(dir))...)
	server, client = c.Servers[0], c.AddClient("client", options...)
	return server, client, func() {
		peers := fmt.Appendf(nil, `[{"id": %q, "address": %q}]`, server.NodeID(), server.ServerAddr())
		stopAgents(t, server)
		if err := os.WriteFile(filepath.Join(dir, "raft", "peers.json"), peers, 0o600); err != nil {
			t.Fatal(err)
		}
		server.Rerun()
		integration.AwaitResponse(t, server, "PUT /v1/kv/recovered", 200, "true")
	}
}

func TestRecoveryWithoutLossRevivesNoInstance(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		server, client, recoverServer := recoverableCluster(t)
		registerExternal(t, server, "web", "192.0.2.1")
		registerExternal(t, server, "job", "192.0.2.5")
		expectAddresses(t, client, "web.service", "192.0.2.1")
		expectResponse(t, client, "GET /v1/health/service/job", 200, "192.0.2.5")
		stopAgents(t, client)
		registerExternal(t, server, "web", "192.0.2.2")
		server.Put(t, "/v1/catalog/deregister", `{"Node": "192.0.2.1"}`)
		recoverServer()
		server.Put(t, "/v1/catalog/deregister", `{"Node": "192.0.2.5"}`)
		client.Rerun()
		integration.AwaitResponse(t, client, "GET /v1/kv/recovered", 200, "")

		expectAddresses(t, client, "web.service", "192.0.2.2")
		expectResponse(t, client, "GET /v1/health/service/job?stale", 200, "[]")
		time.Sleep(15 * time.Second) // until then, an empty result that is not cached is an error
		expectResponse(t, client, "GET /v1/health/service/job", 200, "[]")
	})
}

func TestTokenDeletedAfterARecoveryIsDenied(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		server, client, recoverServer := recoverableCluster(t, integration.DefaultDeny()...)
		token := integration.Grant(t, server, 1, writesWeb)
		client.Put(t, "/v1/agent/service/register", `{"Name": "web", "Address": "192.0.2.1"}`)
		integration.ExpectBody(t, client, "/v1/health/service/web?stale&token="+token, "192.0.2.1")
		expectResponse(t, client, "GET /v1/agent/services?token="+token, 200, "web")
		stopAgents(t, client)
		recoverServer()
		client.Rerun()
		integration.AwaitResponse(t, client, "GET /v1/kv/recovered", 200, "")
		expectResponse(t, server, "DELETE /v1/acl/token/"+token, 200, "true")

		expectResponse(t, client, "PUT /v1/agent/service/deregister/web?token="+token, 403, "")
		expectResponse(t, client, "GET /v1/health/service/web?stale&token="+token, 403, "")
	})
}

// A server of the cluster from before a recovery joins gossip before it announces its cluster ID,
// and a client agent must not use it meanwhile. The test imitates that state with an empty server
// that has no quorum.
func TestClientOfARecoveredClusterAvoidsServersWithoutAClusterID(t *testing.T) {
	for _, c := range []struct {
		recovered bool
		status    int
	}{{false, 200}, {true, 500}} {
		t.Run(fmt.Sprint("recovered=", c.recovered), func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				server, client, recoverServer := recoverableCluster(t)
				if c.recovered {
					recoverServer()
				}
				integration.AwaitResponse(t, client, "PUT /v1/kv/key", 200, "true")
				stopAgents(t, server, client)
				others := agenttest.StartCluster(t, 3, 0).Servers
				stopAgents(t, others...)
				for _, s := range others {
					s.Wipe()
					s.Rename("other-" + s.Name)
				}
				others[0].Rerun()
				client.JoinVia(others[0])
				client.Rerun()
				integration.ExpectBody(t, client, "/v1/agent/members", others[0].Name)
				expectResponse(t, client, "GET /v1/status/leader", c.status, "")

				// A failed join must not make the client agent forget the cluster that it has
				// saved. Only a successful join overrides that.
				expectResponse(t, client, "PUT /v1/agent/join/127.0.0.1:1", 500, "")
				expectResponse(t, client, "GET /v1/status/leader", c.status, "")

				// Once the other servers have formed a new cluster, the client agent must still be
				// able to move to it.
				others[1].Rerun()
				others[2].Rerun()
				integration.AwaitResponse(t, client, "PUT /v1/kv/key", 200, "true")
			})
		})
	}
}

func TestTokenUndoneByARestoreKeepsOnlyDiscovery(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1, append(integration.DefaultDeny(), agenttest.HCL(`discovery_fallback_max_stale = "72h"`))...)
		server, client := c.Servers[0], c.Clients[0]
		client.Put(t, "/v1/agent/service/register", `{"Name": "web", "Address": "192.0.2.1", "Check": {"TTL": "9h", "Status": "passing"}}`)
		integration.ExpectBody(t, server, "/v1/health/service/web?passing", "192.0.2.1")
		expectResponse(t, server, `POST /v1/query {"Name": "q", "Service": {"Service": "web"}}`, 200, "ID")
		server.Put(t, "/v1/kv/key", "value")
		backup := integration.AwaitResponse(t, server, "GET /v1/snapshot", 200, "")

		secret := integration.Grant(t, server, 1, writesWeb+`key_prefix "" { policy = "write" }`)
		client.Put(t, "/v1/agent/token/dns", `{"Token": "`+secret+`"}`)
		token := "token=" + secret
		discovery := []string{"/v1/health/service/web?cached&", "/v1/health/service/web?stale&", "/v1/catalog/service/web?", "/v1/query/q/execute?stale&"}
		discovers := func() {
			t.Helper()
			expectAddresses(t, client, "web.service", "192.0.2.1")
			expectAddresses(t, client, "q.query", "192.0.2.1")
			for _, path := range discovery {
				expectResponse(t, client, "GET "+path+token, 200, "192.0.2.1")
			}
		}
		discovers()
		time.Sleep(time.Second)
		if status, body, err := server.Do(t.Context(), "PUT", "/v1/snapshot", strings.NewReader(backup)); status != 200 {
			t.Fatal(body, err)
		}
		for _, wait := range []time.Duration{time.Second, time.Minute} {
			time.Sleep(wait)
			discovers()
			for _, request := range []string{
				"PUT /v1/agent/service/deregister/web?", "PUT /v1/agent/check/fail/service:web?", "PUT /v1/kv/key?", "GET /v1/kv/key?stale&",
				"GET /v1/agent/services?", "GET /v1/health/service/web?consistent&", "GET /v1/health/service/consul?cached&",
			} {
				expectResponse(t, client, request+token, 403, "")
			}
		}
	})
}

func TestMovedAgentForgetsItsFormerCluster(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		production := agenttest.StartCluster(t, 1, 0).Servers[0]
		registerExternal(t, production, "db", "192.0.2.100")
		time.Sleep(time.Second)
		staging := agenttest.StartCluster(t, 1, 1)
		client := staging.Clients[0]
		registerExternal(t, staging.Servers[0], "db", "192.0.2.1")
		registerExternal(t, staging.Servers[0], "mail", "192.0.2.2")
		expectAddresses(t, client, "db.service", "192.0.2.1")
		expectAddresses(t, client, "mail.service", "192.0.2.2")
		client.Put(t, "/v1/agent/leave", "")
		if err := client.Wait(); err != nil {
			t.Fatal(err)
		}
		client.JoinVia(production)
		client.Rerun()
		integration.ExpectBody(t, client, "/v1/catalog/nodes?consistent", "192.0.2.100")

		expectAddresses(t, client, "db.service", "192.0.2.100")
		expectAddresses(t, client, "mail.service")
		expectResponse(t, client, "GET /v1/health/service/db", 200, "192.0.2.100")
	})
}

// Replacement servers have bootstrapped their own ACLs, so they lack the client agent's DNS token
// until a snapshot is restored.
func TestRestoreIntoEmptyServers(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1, integration.DefaultDeny()...)
		server, client := c.Servers[0], c.Clients[0]
		token := integration.Grant(t, server, 1, readsCatalog)
		client.Put(t, "/v1/agent/token/dns", `{"Token": "`+token+`"}`)
		registerExternal(t, server, "web", "192.0.2.1")
		expectAddresses(t, client, "web.service", "192.0.2.1")
		backup := integration.AwaitResponse(t, server, "GET /v1/snapshot", 200, "")
		stopAgents(t, server)
		server.Wipe()
		server.JoinVia(client)
		server.Rerun()
		integration.ExpectBody(t, client, "/v1/agent/discovery-cache", `"Node":"192.0.2.1"`)
		expectAddresses(t, client, "web.service", "192.0.2.1")

		if status, body, err := server.Do(t.Context(), "PUT", "/v1/snapshot", strings.NewReader(backup)); status != 200 {
			t.Fatal(body, err)
		}
		expectAddresses(t, client, "web.service", "192.0.2.1")
		integration.ExpectBody(t, client, "/v1/agent/discovery-cache", `{"Held":[],"Stale":0,`)
		expectResponse(t, client, "GET /v1/health/service/web?token="+token, 200, "192.0.2.1")
	})
}
