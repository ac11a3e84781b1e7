package ui_test

import (
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// readDefinitions exercises the views of bridges, prepared queries, auth methods and identities.
func readDefinitions(t *testing.T, b *browser) {
	a := agenttest.Start(t, append(integration.DefaultDeny(), agenttest.Etcd(), agenttest.HCL(`ui_config { enabled = true } acl { default_policy = "allow" }`))...)
	b.call("Page.navigate", map[string]any{"url": a.URL("/ui/#/queries")})
	t.Cleanup(func() { b.call("Page.navigate", map[string]any{"url": "about:blank"}) })
	b.until(`one('.empty', 'No prepared queries')`)
	b.eval(fmt.Sprintf(`sessionStorage.setItem('muster-token', %q)`, integration.ManagementToken)) // logs in without a reload

	const jwt = "eyJhbGciOiJub25lIn0.eyJzdWIiOiJyZWFkZXIifQ.c2VjcmV0"
	kubernetes := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	t.Cleanup(kubernetes.Close)
	host := kubernetes.URL
	connection := fmt.Sprintf(`"Host": %q, "CACert": %q, "ServiceAccountJWT": %q`, host, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: kubernetes.Certificate().Raw}), jwt)
	expectSafe := func(t *testing.T) {
		t.Helper()
		page := text(b.eval(`document.body.innerHTML`))
		for _, unwanted := range []string{jwt, integration.ManagementToken, "<img src"} {
			if strings.Contains(page, unwanted) {
				t.Errorf("the page contains %q", unwanted)
			}
		}
	}

	b.run(t, "bridges", func(t *testing.T) {
		b.click("nav a", "Bridges")
		b.until(`one('.empty', 'No bridges')`)
		encode := base64.StdEncoding.EncodeToString
		for key, value := range map[string]string{"rpc/orders/1": `{"Addr": "10.0.0.7:80"}`, "rpc/orders/" + markup: "{"} {
			a.PostEtcd(t, "/v3/kv/put", fmt.Sprintf(`{"key": %q, "value": %q}`, encode([]byte(key)), encode([]byte(value))))
		}
		a.Put(t, "/v1/bridge/apps", fmt.Sprintf(`{"Format": "grpc", "Path": "rpc", "Token": %q}`, integration.ManagementToken))
		a.Put(t, "/v1/bridge/east", fmt.Sprintf(`{"Format": "kubernetes", %s, "Token": %q}`, connection, integration.ManagementToken))
		b.until(`one('h1', '2 bridges, 1 frozen') && one('.cards pre', '403') && one('.rows a').textContent.includes('frozen') && one('.rows a', '1 instance')`)
		b.click(".rows a", "east")
		b.until(fmt.Sprintf(`one('.problem', '403') && one('.facts', %q)`, host))
		expectSafe(t)
		b.click(".rows a", "apps")
		b.until(`one('.facts', 'active') && one('.facts a', 'bridge-apps') && one('h2', '1 skipped entry') && one('.cards code', '<img')`)
		expectSafe(t)
	})
	b.run(t, "prepared queries", func(t *testing.T) {
		b.click("nav a", "Queries")
		query := fmt.Sprintf(`{"Name": "nearest-db", "Token": %q, "Service": {"Service": "db", "Tags": [%q], "Failover": {"NearestN": 2, "Datacenters": ["dc9"]}}}`, integration.ManagementToken, markup)
		if status, body, err := a.Do(t.Context(), http.MethodPost, "/v1/query", strings.NewReader(query)); err != nil || status != http.StatusOK {
			t.Fatalf("creating the query: %d %s %v", status, body, err)
		}
		b.click(".rows a", "nearest-db")
		b.until(`one('.facts a', 'db') && one('.facts code', '<img') && one('.facts', 'nearest 2 datacenters, then dc9') && one('.facts', 'a stored token')`)
		expectSafe(t)
	})
	b.run(t, "auth methods", func(t *testing.T) {
		a.Put(t, "/v1/acl/auth-method", fmt.Sprintf(`{"Name": "pods", "Type": "kubernetes", "Description": %q, "Config": {%s}}`, markup, connection))
		a.Put(t, "/v1/acl/binding-rule", `{"AuthMethod": "pods", "BindType": "service", "BindName": "${serviceaccount.name}", "Selector": "serviceaccount.namespace==shop"}`)
		b.open("#/access")
		b.click(".choice button", "Auth methods")
		b.click(".rows a", "pods")
		b.until(fmt.Sprintf(`one('.head', '<img') && one('.facts', %q) && one('.cards', 'serviceaccount.name}') && one('.cards pre', 'shop') && !one('.bar a')`, host))
		expectSafe(t)
	})
	b.run(t, "identities", func(*testing.T) {
		b.click(".choice button", "Tokens")
		b.click(".bar a", "New token")
		b.click("fieldset label", "global-read-only")
		b.click("button", "Add service identity")
		b.until(`document.activeElement.name === 'ServiceName'`)
		b.write("web")
		b.fill("[name=Datacenters]", "dc1, dc2,")
		b.click("button", "Add node identity")
		b.fill("[name=NodeName]", "host-1")
		b.click("button", "Create")
		b.until(`one('.facts', 'web (dc1, dc2)') && one('.facts', 'host-1 (dc1)') && one('.rows .name', 'global-read-only, service web, node host-1')`)
		b.click(".detail a", "Edit")
		b.until(`(all('.identities button', 'Remove')[1].click(), true)`)
		b.until(`!one('[name=NodeName]')`)
		b.click("button", "Save")
		b.until(`one('.facts', 'web (dc1, dc2)') && !one('main', 'host-1')`)
	})
}
