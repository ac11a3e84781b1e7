package ui_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/catalog/acl"
)

// pressDrain waits until the button with the given label is enabled, focuses it, and presses Enter.
func (b *browser) pressDrain(label string) {
	b.t.Helper()
	b.until(fmt.Sprintf("(one(%q).focus(), true)", fmt.Sprintf("[aria-label=%q][aria-disabled=false]", label)))
	b.press("Enter")
}

// expectNoOverflow checks that the detail pane and the dialog fit on a phone.
func (b *browser) expectNoOverflow() {
	b.t.Helper()
	b.resize(390)
	b.until(`all('.detail, dialog').every((e) => e.scrollWidth <= e.clientWidth)`)
	b.resize(1200)
}

// drainBesideCanary drains instances of a service that has a canary, so that the edits affect other
// rules of its traffic policy.
func drainBesideCanary(t *testing.T, b *browser) {
	a := agenttest.Start(t, agenttest.HCL(`ui_config { enabled = true }`))
	for i, tag := range []string{"stable", "stable", "canary"} {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "app-%d", "Address": "10.0.0.%[1]d", "Service": {"Service": "web", "ID": "web-%[1]d", "Port": %[1]d, "Tags": [%q]}}`, i+1, tag))
	}
	expect := func(want integration.PortWeights) {
		t.Helper()
		integration.ExpectWeights(t, a, want, "/v1/health/service/web?passing")
	}
	a.Put(t, "/v1/traffic/web", `{"Weights": [{"Tag": "canary", "Percent": 5}, {"Node": "app-3", "Weight": 0}]}`)
	b.call("Page.navigate", map[string]any{"url": a.URL("/ui/#/services/web")})
	defer b.call("Page.navigate", map[string]any{"url": "about:blank"})
	b.until(`one('.traffic', 'on app-3: weight 0 not in effect for 1 instance') && one('.share', ' 5%') && !one('.share', 'weight')`)

	a.Put(t, "/v1/traffic/web", `{"Weights": [{"Tag": "canary", "Percent": 5}], "WeightMeta": "weight"}`)
	b.until(`one('.traffic', 'metadata key')`)
	b.click("button", "Change weights")
	b.click("button", "Add rule")
	b.fill(`[aria-label="Rule 2"] [name=Node]`, "app-3")
	b.fill("[name=Weight]", "2")
	b.until(`one('.effect .problem', 'from 5.0% to 50.0%')`)
	b.fill("[name=Weight]", "0")
	b.click("button", "Save")
	b.until(`one('dialog', 'the weight 0 for node "app-3" comes first')`)
	b.click("dialog button", "Save anyway")
	b.until(`one('.traffic', 'on app-3: weight 0; tag canary: 5%; weights in the metadata key')`)
	expect(integration.PortWeights{1: 1, 2: 1})

	b.click(".drain", "Restore")
	b.click("dialog button", "Remove rule")
	b.until(`!one('.drain', 'Restore')`)
	expect(integration.PortWeights{1: 19, 2: 19, 3: 2})

	b.pressDrain("Drain: web-3 on app-3")
	b.until(`one('dialog tr', 'web12')`)
	b.click("dialog button", "Drain")
	b.until(`one('.drain', 'End drain') && one('.share', 'excluded') && one('.traffic', 'policy: tag canary: 5%')`)
	expect(integration.PortWeights{1: 1, 2: 1})
	b.expectNoOverflow()
	b.pressDrain("End drain: web-3 on app-3")
	b.click("dialog button", "End drain")
	b.until(`one('.share', ' 5%')`)
	expect(integration.PortWeights{1: 19, 2: 19, 3: 2})

	a.Put(t, "/v1/traffic/web", `{"Weights": [{"Node": "app-1", "Weight": 0}, {"Tag": "canary", "Percent": 5}]}`)
	b.pressDrain("Drain: web-2 on app-2")
	b.until(`one('dialog .problem', 'Only canaries of web remain')`)
	b.click("dialog button", "Cancel")
	b.pressDrain("Restore: web-1 on app-1")
	b.until(`one('dialog', 'This removes the rule')`)
	a.Put(t, "/v1/traffic/web", `{"Weights": [{"Tag": "stable", "Weight": 0}]}`)
	b.click("dialog button", "Remove rule")
	b.until(`one('.instances .problem', 'Not saved') && one('.traffic', 'tag stable: weight 0') && all('.drain', 'Restore').length === 2`)
	b.click("button", "Change weights")
	b.click("button", "Add rule")
	b.fill(`[aria-label="Rule 2"] [name=Weight]`, "0")
	b.click("button", "Save")
	b.until(`one('dialog', 'Stop all traffic?')`)
	b.click("dialog button", "Cancel")
	expect(integration.PortWeights{3: 1})

	b.click("button", "Remove")
	b.until(`all('.rule').length === 1`)
	b.click("button", "Remove")
	b.fill("[name=WeightMeta]", "a b")
	b.until(`one('.policy .problem', 'WeightMeta must be')`)
	b.fill("[name=WeightMeta]", "")
	b.click("button", "Save")
	b.until(`one('.traffic', 'none')`)
	integration.ExpectBody(t, a, "/v1/traffic", "[]")
}

// drainNode starts draining a node in the Web UI, and ends the drain after the node has left.
func drainNode(t *testing.T, b *browser) {
	a := agenttest.Start(t, agenttest.HCL(`ui_config { enabled = true }`))
	for _, s := range [][3]string{{"app-1", "web", "web-1"}, {"app-1", "db", "db-1"}, {"app-2", "web", "web-2"}} {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": %q, "Address": "10.0.0.1", "Service": {"Service": %q, "ID": %q}}`, s[0], s[1], s[2]))
	}
	a.Put(t, "/v1/catalog/register", `{"Node": "app-1", "Address": "10.0.0.1",
		"Service": {"Service": "web", "ID": "web-1", "Ports": [{"Name": "grpc", "Port": 90, "Default": true}]}}`)
	var tooOld atomic.Bool
	proxy := proxyTo(a)
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if tooOld.Load() && strings.HasPrefix(r.URL.Path, "/v1/drain") {
			http.Error(w, "a server is too old", http.StatusInternalServerError)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(site.Close)
	defer b.call("Page.navigate", map[string]any{"url": "about:blank"})

	a.Put(t, "/v1/traffic/web", `{"Weights": [{"Node": "app-1", "Weight": 0}]}`)
	b.call("Page.navigate", map[string]any{"url": site.URL + "/ui/#/services/web"})
	b.pressDrain("Restore: web-1 on app-1")
	b.click("dialog button", "Remove rule")
	b.until(`one('.traffic', 'none')`)
	b.open("#/nodes/app-1")
	b.until(`all('.instance .passing').length === 2 && !one('.problem')`)
	tooOld.Store(true)
	b.pressDrain("Drain: app-1")
	b.until(`one('[role=alert]', 'too old')`)
	b.expectNoOverflow()
	tooOld.Store(false)

	askToForce := func() {
		b.pressDrain("Drain: app-1")
		b.until(`one('dialog tr', 'db10 (last instance)') && one('dialog tr', 'web11') && document.activeElement.matches('dialog input')`)
		b.until(`one('dialog .problem', 'No instance of web is left to serve these named ports: grpc')`)
		b.write(markup)
		b.expectNoOverflow()
		b.press("Enter")
		b.until(`one('dialog [role=alert]', 'last available instance of "db"') && document.activeElement === one('dialog button', 'Cancel')`)
	}
	askToForce()
	b.expectNoOverflow()
	b.press("Enter")
	b.until(`document.activeElement.matches('[aria-label="Drain: app-1"][aria-disabled=false]')`)
	integration.ExpectBody(t, a, "/v1/drains", "[]")
	askToForce()
	b.click("dialog button", "Force drain")
	b.until(`one('.why', 'by 127.0.0.1 through the agent') && one('.why b', '<img') && !one('img') && one('.why time')`)
	b.until(`one('.rows .badge', 'drained')?.closest('a') === one('.rows a', 'app-1') && all('.instance .badge').length === 2 && !one('.detail .critical')`)
	b.expectNoOverflow()

	b.click("button", "History")
	b.until(`!one('button', 'rain') && !one('.choice a') && !one('.why')`)
	b.click("button", "Back to live")

	a.Put(t, "/v1/drains", `{"Service": "web", "ServiceID": "web-1", "Reason": "bad build"}`)
	b.click(".instance", "web-1")
	b.until(`one('.why p', 'Node app-1 was drained')?.querySelector('a') && one('.why b', '<img') && one('.why p', 'bad build') && !one('.why', 'maintenance mode') && !one('img')`)
	b.expectNoOverflow()
	b.pressDrain("End drain: web-1 on app-1")
	b.until(`one('dialog', 'stays drained, because node app-1')`)
	b.click("dialog button", "End drain")
	b.until(`!one('.why p', 'bad build')`)
	b.pressDrain("End drain: web-1 on app-1")
	b.click("dialog button", "Go to node")
	b.pressDrain("End drain: app-1")
	b.click("dialog button", "End drain")
	b.until(`all('.instance .passing').length === 2 && !one('.badge') && !one('.why')`)

	a.Put(t, "/v1/drains", `{"Node": "APP-1", "Reason": "new disk", "Force": true}`)
	a.Put(t, "/v1/drains", `{"Service": "web", "ServiceID": "web-1"}`)
	b.until(`one('.rows .badge', 'drained')`)
	a.Put(t, "/v1/catalog/deregister", `{"Node": "app-1"}`)
	b.until(`one('.head', 'Node not found') && one('.why', 'new disk')`)
	b.click(".choice a", "Drains 2")
	b.until(`all('[aria-label="Not in the catalog"] li').length === 2`)
	b.expectNoOverflow()
	for _, target := range []string{"web-1 on app-1", "APP-1"} {
		b.pressDrain("End drain: " + target)
		b.click("dialog button", "End drain")
		b.until(`document.activeElement.matches('h1')`)
	}
	b.until(`one('.head', 'No drains')`)
	integration.ExpectBody(t, a, "/v1/drains", "[]")
}

// listManyDrains opens the list of drains with a token that may end only some of them. Each host
// has drained itself and its instance with its own node token.
func listManyDrains(t *testing.T, b *browser) {
	const hosts = 60
	a := agenttest.Start(t, append(integration.DefaultDeny(), withUI())...)
	join := integration.UUID(9)
	a.Put(t, "/v1/acl/policy", `{"Name": "join", "Rules": "node_prefix \"\" { policy = \"write\" } service_prefix \"\" { policy = \"write\" }"}`)
	a.Put(t, "/v1/acl/token", fmt.Sprintf(`{"AccessorID": %q, "SecretID": %[1]q, "Policies": [{"Name": "join"}]}`, join))
	for i := range hosts {
		node := fmt.Sprintf("app-%02d", i)
		path := "/v1/drains?token=" + string(acl.NodeToken(acl.Secret(join), node))
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": %q, "Address": "10.0.0.1", "Service": {"Service": "web-%02d"}}`, node, i))
		a.Put(t, path, fmt.Sprintf(`{"Node": %q, "Service": "web-%02d", "ServiceID": "web-%02[2]d", "Force": true}`, node, i))
		a.Put(t, path, fmt.Sprintf(`{"Node": %q, "Force": true}`, node))
		if i%2 == 1 { // fill both lists of the page
			a.Put(t, "/v1/catalog/deregister", fmt.Sprintf(`{"Node": %q}`, node))
		}
	}
	site := newFaultySite(t, a)
	b.visit(t, site.URL+"/ui/#/access")
	b.logIn(integration.Grant(t, a, 1, `acl = "read"
		node_prefix "" { policy = "read" } node "app-00" { policy = "write" }
		service_prefix "" { policy = "read" } service "web-59" { policy = "write" }`))

	var requests atomic.Int32
	site.intercept("", func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/acl/") {
			requests.Add(1)
		}
		site.proxy.ServeHTTP(w, r)
	})
	b.open("#/nodes?drains")
	for _, resource := range []string{"node", "service"} {
		denial := fmt.Sprintf(`Write access denied for your token: policy policy-1 has the rule %s_prefix "" { policy = "read" }.`, resource)
		b.until(fmt.Sprintf(`all('.cards li', %q).length === %d`, denial, hosts-1))
	}
	b.until(`all('.cards button').length === 2 && one('[aria-label="End drain: app-00"]') && one('[aria-label="End drain: web-59 on app-59"]')`)
	b.until(fmt.Sprintf(`all('.cards li', 'Node token of app-').length === %d && all('.cards li', 'by “Node token of app-42”').length === 2`, 2*hosts))
	if n := requests.Load(); n > 10 {
		t.Errorf("the page sent %d ACL requests for %d drains, want at most 10", n, 2*hosts)
	}

	// While the page checks a changed list, it must not offer the actions that it knows are denied.
	held := site.hold(t, "POST /v1/internal/acl/authorize")
	a.Put(t, "/v1/drains", fmt.Sprintf(`{"Node": %q, "Force": true}`, a.Name))
	held.await()
	b.until(fmt.Sprintf(`all('.cards li').length === %d && all('.cards button').length === 3`, 2*hosts+1))
	held.release()
	b.until(`all('.cards button').length === 2`)
}
