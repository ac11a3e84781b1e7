package ui_test

import (
	"fmt"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/internal/version"
)

// readNodes checks the instance counts in the node list, and the role and version on a node's page.
func readNodes(t *testing.T, b *browser) {
	c := agenttest.StartCluster(t, 1, 1, agenttest.HCL(`ui_config { enabled = true }`))
	server, client := c.Servers[0], c.Clients[0]
	for i := range 4 {
		client.Put(t, integration.RegisterPath, fmt.Sprintf(`{"Name": "web", "ID": "web-%d", "Check": {"TTL": "1h", "Status": "passing"}}`, i))
	}
	server.Put(t, "/v1/catalog/register", `{"Node": "external", "ID": "11111111-2222-3333-4444-555555555555", "Address": "192.0.2.1"}`)
	defer b.load("about:blank")
	b.load(server.URL("/ui/#/nodes/external"))
	b.awaitResponseTo("/v1/agent/members")
	b.until(`one('.facts', '192.0.2.1') && !one('.facts', 'Role') && !one('.facts', 'version')`)

	expectRow := func(status, tally string) {
		b.until(fmt.Sprintf(`one('.rows a:has(.status.%s)', %q).querySelector('.tally').textContent === %q`, status, client.Name, tally))
	}
	expectRow("passing", "4 instances")
	client.Put(t, "/v1/agent/check/fail/service:web-0", "")
	expectRow("warning", "3 of 4 available")
	b.until(`one('.choice button', 'Warning 1')`)

	for _, node := range []struct{ name, role string }{{server.Name, "Server"}, {client.Name, "Client agent"}} {
		b.open("#/nodes/" + node.name)
		b.until(fmt.Sprintf(`one('.facts div', %q) && one('.facts div', %q)`, "Role"+node.role, "Muster version"+version.Muster))
	}
}
