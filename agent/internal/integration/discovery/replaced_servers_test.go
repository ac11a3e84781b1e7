package discovery_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/internal/integration"
)

// The server fails between an agent's first result and its subscription to that result. Its replacement has lower indexes.
func TestLookupJustBeforeTheServersAreReplaced(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		const web = `{"Node": "host", "Address": %q, "Service": {"Service": "web", "Port": %d}, "Check": {"Name": "c", "ServiceID": "web", "Status": "passing"}}`
		c := agenttest.StartCluster(t, 1, 1)
		server, client := c.Servers[0], c.Clients[0]
		for port := range 100 {
			server.Put(t, "/v1/catalog/register", fmt.Sprintf(web, "192.0.2.1", port))
		}
		c.Net.Delay(20*time.Millisecond, 0)
		integration.Lookup(t, client, "web.service.consul.")
		if err := server.Stop(); err != nil {
			t.Fatal(err)
		}
		c.Net.Heal()
		server.Wipe()
		server.JoinVia(client)
		server.Rerun()
		integration.AwaitResponse(t, server, "PUT /v1/catalog/register "+fmt.Sprintf(web, "192.0.2.2", 80), 200, "true")
		time.Sleep(30 * time.Second)
		if got := integration.Lookup(t, client, "web.service.consul.").String(); !strings.Contains(got, "192.0.2.2") || strings.Contains(got, "192.0.2.1") {
			t.Errorf("want only the new address, got %s", got)
		}
	})
}
