package ui_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// load opens a URL in a new document, even if only its fragment differs from the current URL.
func (b *browser) load(address string) {
	b.t.Helper()
	b.call("Page.navigate", map[string]any{"url": "about:blank"})
	b.until(`location.href === 'about:blank'`)
	b.call("Page.navigate", map[string]any{"url": address})
}

// expectTexts waits until the visible elements that match a selector have exactly these texts.
func (b *browser) expectTexts(selector string, want ...string) {
	b.t.Helper()
	b.until(fmt.Sprintf(`all(%q).map((e) => e.textContent).join('|') === %q`, selector, strings.Join(want, "|")))
}

// awaitResponseTo waits until the page has received a response from a path, and has had time to
// render it.
func (b *browser) awaitResponseTo(path string) {
	b.t.Helper()
	b.until(fmt.Sprintf(`performance.getEntries().some((e) => e.name.includes(%q) && performance.now() > e.responseEnd + 300)`, path))
}

// expectDNSNames waits until the page shows the names, and checks that the agent resolves them.
func (b *browser) expectDNSNames(a *agenttest.Agent, names ...string) {
	b.t.Helper()
	b.expectTexts(".dns code", names...)
	for _, name := range names {
		reply, err := dns.Exchange(new(dns.Msg).SetQuestion(name+".", dns.TypeA), a.DNS)
		if err != nil || len(reply.Answer) == 0 {
			b.t.Errorf("%s does not resolve: %v %v", name, reply, err)
		}
	}
}

// copyDNSNames reads and copies the DNS names of services on an agent with a custom domain.
func copyDNSNames(t *testing.T, b *browser) {
	a := agenttest.Start(t, append(integration.DefaultDeny(), agenttest.HCL(`domain = "Corp.Example." ui_config { enabled = true }`))...)
	valid, invalid := []string{"web", "My_App", "service", "weighted"}, []string{"v2.web", markup, strings.Repeat("a", 64)}
	for _, name := range append(valid, invalid...) {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "n", "Address": "192.0.2.1", "Service": {"Service": %q}}`, name))
	}
	reader := integration.Grant(t, a, 1, `service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }`)
	a.Put(t, "/v1/agent/token/dns", fmt.Sprintf(`{"Token": %q}`, reader))
	defer b.load("about:blank")
	for _, token := range []string{reader, integration.ManagementToken} { // without and with agent:read
		b.load(a.URL("/ui/"))
		b.until(fmt.Sprintf(`one('.top') && (sessionStorage.setItem('muster-token', %q), true)`, token))
		b.load(a.URL("/ui/"))
		b.until(`one('.rows a', 'web')`)
		for _, name := range invalid {
			b.open("#/services/" + url.PathEscape(name))
			b.until(fmt.Sprintf(`one('h1', %q) && one('.dns', 'has no DNS name') && !one('.dns code')`, name))
			b.expectNoOverflow()
		}
		for _, name := range valid {
			b.open("#/services/" + name)
			b.expectDNSNames(a, name+".service.corp.example", name+".weighted.corp.example")
		}
	}

	copyAndPaste := func(name string) {
		b.open("#/services/web")
		b.click(".dns button", name)
		b.until(fmt.Sprintf(`one('.dns button', %q)`, "Copied "+name))
		b.eval(`one('.search').select()`)
		b.eval(`one('.search').focus()`)
		b.call("Input.dispatchKeyEvent", map[string]any{"type": "keyDown", "commands": []string{"paste"}})
		b.until(fmt.Sprintf(`one('.search').value === %q`, name))
	}
	b.call("Page.bringToFront", nil)
	copyAndPaste("web.service.corp.example")
	b.eval(`delete Navigator.prototype.clipboard`) // as on a page from another host over plain HTTP
	copyAndPaste("web.weighted.corp.example")
	b.expectNoOverflow()
	b.eval(`sessionStorage.clear()`)
}

// showNamedPorts reads the ports of an instance, and resolves the DNS names that the page offers.
func showNamedPorts(t *testing.T, b *browser) {
	a := agenttest.Start(t, agenttest.HCL(`ui_config { enabled = true }`))
	a.Put(t, "/v1/agent/service/register", fmt.Sprintf(`{"Name": "web", "Ports": [{"Name": "http", "Port": 80, "Default": true},
		{"Name": "query", "Port": 81}, {"Name": "_x", "Port": 82}, {"Name": %q, "Port": 83}]}`, markup))
	b.load(a.URL("/ui/#/services/web"))
	defer b.load("about:blank")
	b.until(`one('.ports li', 'http 80 (default)') && one('.ports li', '<img') && !one('img')`)
	names := []string{"web.service.http.port.consul", "web.service.query.port.dc1.consul", "web.service._x.port.dc1.consul"}
	b.expectTexts(".ports code", names...)
	b.call("Page.bringToFront", nil)
	b.click(".ports button", names[0])
	b.until(fmt.Sprintf(`one('.ports button', %q)`, "Copied "+names[0]))
	b.expectNoOverflow()
	for i, name := range names {
		integration.ExpectWeights(t, a, integration.PortWeights{80 + i: 1}, name+".")
	}
}

// hideDNSNames checks that an agent without DNS shows no names. A proxy simulates that agent,
// because the test agents always have a DNS listener.
func hideDNSNames(t *testing.T, b *browser) {
	a := agenttest.Start(t, agenttest.HCL(`ui_config { enabled = true }`))
	for _, readsSelf := range []bool{true, false} {
		withoutDNS := http.NewServeMux()
		withoutDNS.Handle("/", proxyTo(a))
		withoutDNS.HandleFunc("/v1/agent/self", func(w http.ResponseWriter, _ *http.Request) {
			if !readsSelf {
				http.Error(w, "Permission denied", http.StatusForbidden)
				return
			}
			fmt.Fprint(w, `{"DebugConfig": {"ACLsEnabled": false, "DNSAddrs": [], "DNSDomain": "consul."}}`)
		})
		withoutDNS.HandleFunc("/v1/agent/why/dns/", func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "this agent does not serve DNS", http.StatusBadRequest)
		})
		site := httptest.NewServer(withoutDNS)
		t.Cleanup(site.Close)
		t.Cleanup(func() { b.load("about:blank") }) // cancels pending requests
		b.load(site.URL + "/ui/#/services/consul")
		b.awaitResponseTo("/v1/catalog/why/")
		b.until(`one('.instance') && !one('.dns') && !one('.problem')`)
	}
}

// linkInstances expands instances whose nodes and IDs are easy to confuse in a URL.
func linkInstances(t *testing.T, b *browser) {
	a := agenttest.Start(t, agenttest.HCL(`ui_config { enabled = true }`))
	register := func(service, node, id string, port int) {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": %q, "Address": "192.0.2.1", "Service": {"Service": %q, "ID": %q, "Port": %d},
			"Check": {"CheckID": %[3]q, "Name": "Ready", "ServiceID": %[3]q, "Status": "critical"}}`, node, service, id, port))
	}
	register("web", "a", "b/c", 1)
	register("web", "b/a", "c", 2)
	register("web", "d", "c", 3)
	register("web", "e/f", "é ?#&=+%2F"+markup, 4)
	register("db", "d", "db", 5)
	for i := range 120 {
		register("many", "m", fmt.Sprint("many-", i), 1000+i)
	}
	const expanded = ".instance[aria-expanded=true] code"
	defer b.load("about:blank")

	b.load(a.URL("/ui/#/services/web?filter=w&instances=192"))
	for port := 1; port <= 4; port++ {
		address := fmt.Sprint("192.0.2.1:", port)
		b.click(".instance", address)
		b.expectTexts(expanded, address)
		b.until(`(window.beforeReload = true)`)
		b.call("Page.reload", nil)
		b.until(`!window.beforeReload && one('.search').value === 'w' && one('.narrow').value === '192' && !one('img')`)
		b.expectTexts(expanded, address)
		b.click(".instance", address)
		b.until(`all('.instance[aria-expanded=false]').length === 4`)
	}
	b.click(".instance", "192.0.2.1:1")
	b.expectTexts(expanded, "192.0.2.1:1")
	b.click(".instance", "192.0.2.1:3")
	b.expectTexts(expanded, "192.0.2.1:1", "192.0.2.1:3")
	b.load(text(b.eval(`location.href`)))
	b.expectTexts(expanded, "192.0.2.1:1", "192.0.2.1:3")

	b.open("#/nodes/b/a")
	b.until(`one('h1', 'b/a')`)
	b.click("a.instance", "web")
	b.expectTexts(expanded, "192.0.2.1:2")
	b.click(".instance", "192.0.2.1:3")
	b.expectTexts(expanded, "192.0.2.1:2", "192.0.2.1:3")
	b.eval(`history.back()`)
	b.until(`one('h1', 'b/a')`)
	b.open("#/services/web?instance=" + url.QueryEscape("e%2Ff/é ?#&=+%2F"+markup))
	b.expectTexts(expanded, "192.0.2.1:4")

	b.open("#/services/many?instance=m/many-119")
	b.until(`((box) => box.top > 0 && box.bottom < innerHeight)(one('.instance[aria-expanded=true]', 'many-119').getBoundingClientRect())`)

	b.open("#/services/db")
	b.until(`one('.why', 'Unavailable') && one('.why > :last-child', 'The hosts were examined')`)
	b.click(".instance", "db")
	b.until(`one('.instance[aria-expanded=false]', 'db')`)
}

// readUnknownStatus looks at each view that shows the status of a check, of its instance or of its
// node, while that status is neither passing, warning nor critical.
func readUnknownStatus(t *testing.T, b *browser) {
	a := agenttest.Start(t, agenttest.HCL(`ui_config { enabled = true }`))
	register := func(node, serviceID, status string) {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": %q, "Address": "192.0.2.9", "Service": {"Service": "files"},
			"Check": {"CheckID": "disk", "Name": "disk", "ServiceID": %q, "Status": %q}}`, node, serviceID, status))
	}
	register("east", "files", "critical")
	register("east", "files", "Passing")
	register("west", "", "none")
	b.load("http://" + a.HTTP + "/ui/#/services")
	t.Cleanup(func() { b.call("Page.navigate", map[string]any{"url": "about:blank"}) }) // cancels pending requests
	b.until(`one('.rows a', 'files').querySelector('.status.warning')`)
	b.until(`one('.cards li', 'has the unknown status "Passing"') && one('.change', 'got the unknown status "Passing"')`)

	b.open("#/services/files")
	b.expectTexts(".instance .status", "unknown", "unknown")
	b.until(`one('.head', '2 of 2 instances available') && one('.failure .unknown', 'in the unknown status “Passing”')`)
	b.click(".instance", "east")
	b.expectTexts(".checks .status", "unknown")
	b.until(`one('.checks', '“Passing”') && one('.why', 'in the unknown status “Passing”') && one('.why', 'in lowercase')`)

	b.open("#/nodes/east")
	b.until(`one('h1', 'east') && one('.instance .status.unknown') && one('.failure', '“Passing”')`)
	b.open("#/nodes/west")
	b.until(`one('h1', 'west') && one('.instance .status.unknown') && one('.checks .status.unknown')`)
	b.until(`one('.rows a', 'west').querySelector('.status.warning')`)
}
