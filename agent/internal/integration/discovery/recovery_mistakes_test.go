package discovery_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/datadir"
	"github.com/muster-sd/muster/agent/internal/integration"
)

// recoveringFrom returns the option for a server that starts from a snapshot.
func recoveringFrom(t *testing.T, backup string) agenttest.Option {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, datadir.RecoveryFile), []byte(backup), 0o600); err != nil {
		t.Fatal(err)
	}
	return agenttest.OnDisk(dir)
}

func TestBothSidesNameTheServerThatStandsApart(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 1)
		for _, a := range c.Agents() { // an agent without a cluster follows the first one that it meets
			integration.AwaitResponse(t, a, "GET /v1/agent/self", 200, `"cluster":`)
		}
		c.Net.Part([]string{"stray"}, []string{c.Servers[0].Name, c.Servers[1].Name, c.Servers[2].Name, c.Clients[0].Name})
		stray := c.AddServer("stray", recoveringFrom(t, integration.AwaitResponse(t, c.Leader(), "GET /v1/snapshot", 200, "")))
		integration.AwaitResponse(t, stray, "PUT /v1/kv/rehearsed", 200, "true")
		c.Net.Heal()
		time.Sleep(3 * time.Minute)
		for _, a := range []*agenttest.Agent{c.Clients[0], stray} {
			if body := integration.AwaitResponse(t, a, "GET /v1/operator/doctor", 200, "server stray stands apart"); strings.Contains(body, "data directory away") {
				t.Errorf("%s advises moving data: %s", a.Name, body)
			}
		}
		stopAgents(t, stray)
		time.Sleep(3 * time.Minute)
		if body := integration.AwaitResponse(t, c.Clients[0], "GET /v1/operator/doctor", 200, ""); strings.Contains(body, "stray") {
			t.Errorf("after the remedy: %s", body)
		}
	})
}

func TestTokenIsDatedByItsOwnCreation(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1, integration.DefaultDeny()...)
		server, client := c.Servers[0], c.Clients[0]
		token := integration.Grant(t, server, 1, writesWeb)
		client.Put(t, "/v1/agent/service/register", `{"Name": "web", "Address": "192.0.2.1"}`)
		backup := integration.AwaitResponse(t, server, "GET /v1/snapshot", 200, "")
		integration.Grant(t, server, 2, readsCatalog)
		integration.ExpectBody(t, client, "/v1/health/service/web?stale&token="+token, "192.0.2.1")
		expectResponse(t, client, "GET /v1/agent/services?token="+token, 200, "web")
		stopAgents(t, client, server)
		server.Renew(recoveringFrom(t, backup))
		client.Rerun()
		integration.AwaitResponse(t, client, "DELETE /v1/acl/token/"+token, 200, "true")

		expectResponse(t, client, "PUT /v1/agent/service/deregister/web?token="+token, 403, "")
		expectResponse(t, client, "GET /v1/health/service/web?stale&token="+token, 403, "")
	})
}
