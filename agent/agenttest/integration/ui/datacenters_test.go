package ui_test

import (
	"fmt"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// usePageWithDatacenters switches between two datacenters whose nodes have the same names.
func usePageWithDatacenters(t *testing.T, b *browser) {
	f := agenttest.StartFederation(t, 2, 1, 0, agenttest.HCL(`ui_config { enabled = true }`))
	for i, c := range f {
		a, dc := c.Servers[0], fmt.Sprint("dc", i+1)
		a.Put(t, "/v1/kv/where", "stored in "+dc)
		a.Put(t, "/v1/agent/service/register", `{"Name": "web", "Tags": ["in-`+dc+`"]}`)
		a.Put(t, "/v1/catalog/register", `{"Node": "external", "Address": "192.0.2.1", "Service": {"Service": "db-`+dc+`"}}`)
	}
	local, remote := f[0].Servers[0], f[1].Servers[0]
	integration.AwaitResponse(t, local, "GET /v1/health/node/s1?dc=dc2", 200, "serfHealth")
	visit := func(path string) { b.call("Page.navigate", map[string]any{"url": local.URL(path)}) }
	choose := func(dc string) {
		b.until(fmt.Sprintf(`one('select', %q) && one('select', '(local)')`, dc))
		// Ignore an error, because switching the datacenter may unload the page before the browser
		// replies.
		_, _ = b.try("Runtime.evaluate", evaluate(fmt.Sprintf(`Object.assign(all('select.datacenter')[0], {value: %q}).dispatchEvent(new Event('change'))`, dc)))
	}
	t.Cleanup(func() { b.call("Page.navigate", map[string]any{"url": "about:blank"}) })

	b.run(t, "views follow the selector", func(t *testing.T) {
		visit("/ui/")
		b.until(`one('.rows a', 'db-dc1')`)
		choose("dc2")
		b.until(`one('.rows a', 'db-dc2') && !one('.rows a', 'db-dc1')`)
		b.open("#/services/web")
		b.until(`one('main', 'in-dc2') && one('main', 'managed by the agent on s1') && !one('button', 'maintenance')`)
		b.open("#/keys/where")
		b.until(`one('main', 'stored in dc2')`)
		remote.Put(t, "/v1/kv/where", "changed in dc2")
		b.until(`one('main', 'changed in dc2')`)
		b.open("#/servers")
		b.until(`one('h1', '1 server') && !one('h2', 'This agent')`)
	})
	b.run(t, "DNS names and node facts follow the selector", func(*testing.T) {
		b.open("#/services/web")
		b.expectDNSNames(local, "web.service.dc2.consul", "web.weighted.dc2.consul")
		b.open("#/nodes/s1")
		b.until(`one('.facts', 'RoleServer') && one('.facts', 'Muster version')`)
	})
	b.run(t, "writes go to the selected datacenter", func(t *testing.T) {
		b.open("#/nodes/external")
		b.click(".buttons button", "Deregister")
		b.click("dialog button", "Deregister")
		integration.AwaitResponse(t, remote, "GET /v1/catalog/service/db-dc2", 200, "[]")
		integration.AwaitResponse(t, local, "GET /v1/catalog/service/db-dc1", 200, "external")
	})
	b.run(t, "URLs select a datacenter", func(*testing.T) {
		visit("/ui/dc2/kv/where/edit")
		b.until(`one('main', 'changed in dc2')`)
		visit("/ui/?dc=dc1#/keys/where")
		b.until(`location.search === '' && one('main', 'stored in dc1')`)
		visit("/ui/?dc=unknown")
		b.until(`one('main', 'No path to datacenter') && one('.state', 'unavailable')`)
		choose("dc1")
		b.until(`one('.rows a', 'db-dc1')`)
	})
}
