package ui_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/internal/version"
)

const (
	authorAccessor = "22222222-2222-4333-8444-000000000002"
	authorSecret   = "33333333-2222-4333-8444-000000000003"
)

const yamlValue = `# settings
server:
  port: 8080 # public
  url: http://a:1/#b, c
  hosts: [a, "b: #", {tls: true}]
  steps:
    - run: |
        not: a key
      html: ` + markup + "\n"

func registerSearchable(t *testing.T, a *agenttest.Agent) {
	a.Put(t, "/v1/catalog/register", `{"Node": "a", "Address": "10.1.0.1", "NodeMeta": {"rack": "r12"}, "Service": {"Service": "db", "Port": 5432, "Meta": {"team": "Payments"}}}`)
	a.Put(t, "/v1/catalog/register", `{"Node": "b", "Address": "10.1.0.2", "Locality": {"Region": "eu", "Zone": "eu-1b"},
		"Service": {"Service": "web", "Address": "10.2.0.9"}, "Check": {"Name": "Disk", "Status": "warning"}}`)
}

func TestSearchServices(t *testing.T) { agenttest.Virtual(t, testSearchServices) }

func testSearchServices(t *testing.T) {
	a := agenttest.Start(t, integration.DefaultDeny()...)
	registerSearchable(t, a)
	for query, want := range map[string]string{
		"10.1.0.1:5432": `{"db":[]}`, "10.2": `{"web":[]}`, "PAYM": `{"db":[]}`, "db+team%3Dpay": `{"db":[]}`, "web+payments": `{}`,
		"payments&token=anonymous": `{}`, "10.&filter=" + url.QueryEscape(`Node == b`): `{"web":[]}`,
		strings.Repeat("a", 257): "The search has 257 bytes; the limit is 256",
	} {
		_, body, err := a.Do(t.Context(), http.MethodGet, "/v1/catalog/services?search="+query, nil)
		if err != nil || body != want && strings.Join(strings.Fields(body), "") != want {
			t.Errorf("%s: got %s (%v), want %s", query, body, err, want)
		}
	}
}

// readDetails checks the filters, the highlighting of values, and the names of users and authors.
func readDetails(t *testing.T, b *browser) {
	a := agenttest.Start(t, append(integration.DefaultDeny(), agenttest.HCL(`ui_config { enabled = true }`))...)
	registerSearchable(t, a)
	a.Put(t, "/v1/acl/token", fmt.Sprintf(`{"AccessorID": %q, "SecretID": %q, "Description": "Deploy job", "Policies": [{"Name": "global-management"}]}`, authorAccessor, authorSecret))
	a.Put(t, "/v1/kv/settings?token="+authorSecret, yamlValue)
	t.Cleanup(func() { b.call("Page.navigate", map[string]any{"url": "about:blank"}) })
	expect := func(selector, want string) {
		b.t.Helper()
		b.until(fmt.Sprintf(`all(%q).map((e) => e.textContent).join('|') === %q`, selector, want))
	}

	b.run(t, "the user and the servers' versions", func(*testing.T) {
		b.call("Page.navigate", map[string]any{"url": a.URL("/ui/#/access")})
		b.fill("input[type=password]", integration.ManagementToken)
		b.click("form button", "Log in")
		expect(".top .user", "Logged in as Initial Management Token")
		b.open("#/servers")
		expect("thead th:nth-child(2)", "Health") // visible on a phone
		expect("td:nth-child(4)", version.Muster)
	})
	b.run(t, "filters", func(*testing.T) {
		b.click("nav a", "Services")
		for search, want := range map[string]string{"payments": "db", "10.2.0.9": "web"} {
			b.fill(".search", search)
			expect(".rows .name", want)
		}
		b.open("#/nodes")
		b.click(".choice button", "Warning 1")
		expect(".rows .name", "b")
		b.click(".choice button", "All")
		for search, want := range map[string]string{"rack=r12": "a", "zone=eu-1b": "b"} {
			b.fill(".search", search)
			expect(".rows .name", want)
		}
	})
	b.run(t, "filters are in the URL", func(*testing.T) {
		b.open("#/nodes")
		b.until(`all('.rows a').length === 3`)
		b.fill(".search", "EU-1 &?#")
		b.until(`location.hash === '#/nodes?filter=EU-1+%26%3F%23' && one('.empty', 'No matching nodes')`)
		b.fill(".search", "eu-1")
		b.click(".choice button", "Warning 1")
		b.until(`location.hash === '#/nodes?filter=eu-1&health=warning'`)
		b.click(".rows a", "b")
		b.until(`one('.facts', 'Zoneeu-1b') && (window.beforeReload = true)`)
		b.call("Page.reload", nil)
		b.until(`!window.beforeReload && one('h1', 'b') && one('.search').value === 'eu-1' && one('[aria-pressed=true]', 'Warning')`)
		expect(".rows .name", "b")
		b.click("nav a", "Services")
		b.until(`location.hash === '#/services' && one('.rows a', 'db')`)
	})
	b.run(t, "a failing instance shows its cause and duration", func(t *testing.T) {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "a", "Address": "10.1.0.1", "Service": {"Service": "web"},
			"Check": {"Name": "Ready", "ServiceID": "web", "Status": "critical", "Output": %q}}`, markup))
		b.open("#/services/web")
		b.until(`/^Ready has been critical for \d.*: <img/.test(one('.failure').textContent) && !one('img')`)
		b.until(`one('.failure', 'Disk (node check) has been warning for') && !one('.instance-detail')`)
		b.expectNoOverflow()
	})
	b.run(t, "a second failure has its own duration", func(t *testing.T) {
		// Register a second instance, because the page would automatically expand a service's only
		// instance.
		a.Put(t, "/v1/catalog/register", `{"Node": "a", "Address": "10.1.0.1", "Service": {"Service": "db", "ID": "db-2"}}`)
		b.open("#/services/db")
		for range 2 {
			a.Put(t, "/v1/catalog/register", `{"Node": "a", "Address": "10.1.0.1", "Check": {"Name": "Up", "ServiceID": "db", "Status": "critical"}}`)
			b.until(`one('.failure time') && one('.failure time').dateTime !== window.failedAt && (window.failedAt = one('.failure time').dateTime)`)
			a.Put(t, "/v1/catalog/register", `{"Node": "a", "Address": "10.1.0.1", "Check": {"Name": "Up", "ServiceID": "db", "Status": "passing"}}`)
			b.until(`!one('.failure')`)
		}
	})
	b.run(t, "YAML", func(*testing.T) {
		b.open("#/keys/settings")
		expect("pre.value", yamlValue)
		expect(".is-key", "server|port|url|hosts|tls|steps|run|html")
		expect(".is-comment", "# settings|# public")
		expect(".is-literal", "8080|true")
		b.until(fmt.Sprintf(`one('pre.value').innerText === %q`, yamlValue)) // the text that the user would copy
		b.until(`all('.line').length === 10 && !one('img')`)
	})
	b.run(t, "authors", func(t *testing.T) {
		b.open("#/keys/settings")
		b.until(`one('.step', 'by “Deploy job” from 127.0.0.1 through')`)
		if status, body, err := a.Do(t.Context(), http.MethodDelete, "/v1/acl/token/"+authorAccessor, nil); status != http.StatusOK {
			t.Fatal(status, body, err)
		}
		b.call("Page.reload", nil)
		b.until(fmt.Sprintf(`one('.step', 'by token %s') && performance.getEntries().some((e) => e.name.endsWith(%[1]q))`, authorAccessor))
		b.click("nav a", "Services")
		b.until(`one('.rows a', 'db') && !one('.notice')`) // the user's own token is still valid
	})
}

// browseSharedNode opens the page of a shared node that has a member. It then uses a proxy to show
// the node without members.
func browseSharedNode(t *testing.T, b *browser) {
	a := agenttest.Start(t, agenttest.HCL(`shared_node = "apps" ui_config { enabled = true }`))
	b.call("Page.navigate", map[string]any{"url": a.URL("/ui/#/nodes/apps")})
	b.until(`one('[aria-label=Members]')`)
	a.Put(t, "/v1/agent/service/register", `{"Name": "web", "ID": "web-1", "Address": "10.0.0.9", "Port": 80, "Check": {"TTL": "1h", "Status": "passing"}}`)
	a.Put(t, "/v1/agent/service/register", `{"Name": "web", "ID": "web-1", "Address": "10.0.0.1", "Port": 80}`)
	a.Put(t, "/v1/agent/service/register", `{"Name": "web", "ID": "web-2", "Address": "10.0.0.2", "Port": 80, "Check": {"TTL": "1h"}}`)
	b.until(`all('.rows .badge').length === 1 && one('.rows a', 'apps').querySelector('.badge') && one('.head .badge')`)
	b.until(fmt.Sprintf(`one('[aria-label=Members] a', %q) && one('h2', '2 instances') && !one('button', 'Deregister')`, a.Name))
	b.click(".instance", "10.0.0.1:80")
	b.until(`one('.facts .badge') && one('.why .warning', 'replaced a passing instance at 10.0.0.9')`)
	b.click("button", "Deregister")
	b.click("dialog button", "Deregister")
	b.until(`one('.head', '0 of 1 instance available')`)

	memberless := http.NewServeMux()
	memberless.Handle("/", proxyTo(a))
	memberless.HandleFunc("/v1/shared-nodes", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Consul-Index", "1")
		fmt.Fprint(w, `[{"Name": "apps", "Members": [], "Instances": 1}]`)
	})
	site := httptest.NewServer(memberless)
	defer site.Close()
	defer b.call("Page.navigate", map[string]any{"url": "about:blank"})
	b.call("Page.navigate", map[string]any{"url": site.URL + "/ui/#/nodes/apps"})
	b.until(`one('[role=alert]', 'All members are down') && one('button', 'Critical 1')`)
}
