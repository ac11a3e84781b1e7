package ui_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// listConsumers requests the consumers on a service's page.
func listConsumers(t *testing.T, b *browser) {
	a := agenttest.Start(t, agenttest.HCL(`ui_config { enabled = true }`))
	a.Put(t, "/v1/agent/service/register", `{"Name": "web", "ID": "web-1", "Port": 80}`)
	b.call("Page.navigate", map[string]any{"url": a.URL("/ui/#/services/web")})
	defer b.call("Page.navigate", map[string]any{"url": "about:blank"})
	b.until(`one('.instance', 'web-1') && one('.consumers button', 'List consumers')`)
	b.until(`!performance.getEntriesByType('resource').some((e) => e.name.includes('/v1/consumers'))`)
	b.click(".consumers button", "List consumers")
	b.until(`one('.consumers', 'No consumer is recorded')`) // the Web UI itself does not count as a consumer

	request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, a.URL("/v1/health/service/web"), nil)
	request.Header.Set("User-Agent", markup)
	response, err := a.Client().Do(request)
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	a.Put(t, "/v1/agent/service/register", `{"Name": "web", "ID": "web-2", "Port": 81}`)
	b.until(`one('.instance', 'web-2')`)
	integration.Lookup(t, a, "web.service.consul.")
	b.click(".consumers button", "Refresh")
	b.until(fmt.Sprintf(`one('.consumers tbody tr', %q).textContent.includes('behind') && !one('.consumers img')`, markup))
	b.until(`all('.consumers tbody tr').length === 2 && one('.consumers tbody tr', 'DNS A').textContent.includes('current')`)
	b.resize(390)
	b.until(`all('.detail').every((e) => e.scrollWidth <= e.clientWidth)`)
	b.resize(1200)
}
