package ui_test

import (
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// followOutage watches a client agent's Web UI while the server stops, returns without its data,
// and gets the instance registered again.
func followOutage(t *testing.T, b *browser) {
	const web = `{"Node": "host", "Address": "10.0.0.1", "Service": {"Service": "web", "ID": "web-1"}}`
	c := agenttest.StartCluster(t, 1, 1, agenttest.HCL(`ui_config { enabled = true }`))
	server, client := c.Servers[0], c.Clients[0]
	server.Put(t, "/v1/catalog/register", web)
	integration.Lookup(t, client, "web.service.consul.")
	b.call("Page.navigate", map[string]any{"url": client.URL("/ui/#/services")})
	t.Cleanup(func() { b.call("Page.navigate", map[string]any{"url": "about:blank"}) })
	b.until(`one('.rows a', 'web') && all('.notice').length === 0`)

	if err := server.Stop(); err != nil {
		t.Fatal(err)
	}
	b.until(`one('.notice', 'serves 1 cached result that') && one('.state', 'No server responds')`)
	server.Wipe()
	server.JoinVia(client)
	server.Rerun()
	b.until(`one('.notice', 'holds web-1 on host')`)
	server.Put(t, "/v1/catalog/register", web)
	b.until(`all('.notice').length === 0`)
}

// readDeadLeader opens the pages after an election, whose winner has no statistics for the former leader.
func readDeadLeader(t *testing.T, b *browser) {
	c := agenttest.StartCluster(t, 3, 0, agenttest.HCL(`ui_config { enabled = true }`))
	dead, survivor := c.Leader(), c.Followers()[0]
	if err := dead.Stop(); err != nil {
		t.Fatal(err)
	}
	defer b.call("Page.navigate", map[string]any{"url": "about:blank"})
	b.call("Page.navigate", map[string]any{"url": survivor.URL("/ui/#/servers")})
	b.until(`all('td', 'unknown').length === 2 && one('td.critical', 'down for') && all('td', 'healthy for').length === 2`)
	b.screenshot("servers-dead-leader.png")
	b.open("#/services")
	b.until(`one('h1', 'Server ` + dead.Name + ` is down') && one('.head .warning', 'If another server fails') && one('.doctor li > b', 'has failed')`)
	b.screenshot("verdict-dead-leader.png")

	// Make the page's fetch report every server as alive. A real new server is alive without
	// statistics too briefly for the test to observe.
	b.eval(`((original) => {
		window.fetch = async (url, options) => {
			const response = await original(url, options);
			if (!String(url).includes('/autopilot/state')) return response;
			return new Response((await response.text()).replace(/"NodeStatus": *"\w+"/g, '"NodeStatus": "alive"'), response);
		};
	})(fetch)`)
	b.open("#/servers")
	b.until(`all('td', 'unknown').length === 2 && one('td.critical', 'unhealthy for') && !one('td.critical', 'down for')`)
}
