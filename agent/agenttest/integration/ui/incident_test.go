package ui_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

var incidentServices = strings.Fields(`web checkout search auth inventory cart catalog payments orders shipping
	billing reviews pricing media mail ledger gateway profile sessions tax
	ads alerts analytics archive coupons currency export fraud geo images
	import invoices loyalty push quotes reports returns sms stock wishlist`)

// startIncident registers 300 instances of 40 services on ten hosts. Then the host app-7 dies, and
// all instances of payments, none of which is on that host, fail.
func startIncident(t *testing.T) *agenttest.Agent {
	c := agenttest.StartCluster(t, 1, 0, agenttest.HCL(`ui_config { enabled = true }`))
	server, doomed := c.Servers[0], c.AddClient("app-7", agenttest.HCL(`leave_on_terminate = false`))
	var failures []string
	for s, name := range incidentServices {
		for i := range 8 - s/20 {
			host, tag := (s+i)%10+1, "stable"
			if name == "checkout" && i == 0 {
				tag = "canary"
			}
			id := fmt.Sprint(name, "-", i+1)
			fields := fmt.Sprintf(`"ID": %q, "Tags": [%q], "Address": "10.0.0.%d", "Port": %d`, id, tag, host, 8000+s)
			if host == 7 {
				doomed.Put(t, "/v1/agent/service/register", fmt.Sprintf(`{"Name": %q, %s}`, name, fields))
				continue
			}
			registration := func(status, output string) string {
				return fmt.Sprintf(`{"Node": "app-%d", "Address": "10.0.0.%[1]d", "Service": {"Service": %q, %s},
					"Check": {"CheckID": %q, "ServiceID": %[4]q, "Name": "Readiness", "Status": %q, "Output": %q}}`, host, name, fields, id, status, output)
			}
			server.Put(t, "/v1/catalog/register", registration("passing", ""))
			if name == "payments" {
				failures = append(failures, registration("critical", "database connection pool exhausted (50 of 50 in use)"))
			}
		}
	}
	server.Put(t, "/v1/traffic/checkout", `{"Weights": [{"Tag": "canary", "Percent": 5}]}`)
	c.Eventually("the host's instances are in the catalog", func() error {
		var node struct{ Services []any }
		if err := server.GetJSON(t.Context(), "/v1/catalog/node-services/app-7", &node); err != nil || len(node.Services) != 30 {
			return fmt.Errorf("got %d instances (%v), want 30", len(node.Services), err)
		}
		return nil
	})
	if err := doomed.Stop(); err != nil {
		t.Fatal(err)
	}
	integration.AwaitResponse(t, server, "GET /v1/health/state/critical", http.StatusOK, "app-7")
	for _, failure := range failures {
		server.Put(t, "/v1/catalog/register", failure)
	}
	return server
}

// readIncident checks that the first screen names both causes of an incident.
func readIncident(t *testing.T, b *browser) {
	a := startIncident(t)
	defer b.resize(1200)
	defer b.call("Page.navigate", map[string]any{"url": "about:blank"})
	for _, screen := range []struct {
		width   int
		picture string
	}{{390, "web-ui-phone.png"}, {1200, "web-ui.png"}} {
		b.resize(screen.width)
		b.call("Page.navigate", map[string]any{"url": a.URL(fmt.Sprint("/ui/?width=", screen.width))})
		b.until(fmt.Sprintf(`location.search === '?width=%d' && one('h1', 'Service payments is down, and 30 more need attention')`, screen.width))
		b.until(`one('.doctor [aria-disabled=false]') && all('[aria-label=Causes] > li').length === 2`)
		for i, cause := range []string{`payments 0 of 8 available.*for \d.*pool exhausted`, `Node app-7 is down.*for \d.*30 instances of 30 services`} {
			b.until(fmt.Sprintf(`((e) => /%s/.test(e.textContent) && e.getBoundingClientRect().bottom < 640)(all('[aria-label=Causes] > li')[%d])`, cause, i))
		}
		b.until(`one('[aria-label="Recent changes"]', 'payments') && one('[aria-label="Recent changes"]', 'app-7')`)
		b.until(`all('.doctor li', 'has failed').length <= 1 && !one('.doctor', 'payments') && all('nav, .detail').every((e) => e.scrollWidth <= e.clientWidth)`)
		b.screenshot(screen.picture)
	}
	b.open("#/services/checkout")
	b.until(`one('.failure', 'Node app-7 has been down for') && one('.share', ' 5%') && one('.rows a', 'checkout').querySelector('.badge')`)
	b.until(`one('.head', 'instances available') && !one('.rows a', 'checkout').querySelector('.tags').textContent.includes('canary')`)
	b.expectTexts(".dns code", "checkout.service.consul", "checkout.weighted.consul")
	b.screenshot("web-ui-service.png")
}
