package discovery_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func TestDrainHost(t *testing.T) { agenttest.Virtual(t, testDrainHost) }

func testDrainHost(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 1)
	a := c.Clients[0]
	register := func(node string, port int, tag string) {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(
			`{"Node": %q, "Address": "192.0.2.%d", "Service": {"Service": "web", "ID": "web-%[2]d", "Port": %[2]d, "Tags": [%q]}}`, node, port, tag))
	}
	expect := func(want integration.PortWeights) {
		t.Helper()
		for _, a := range c.Agents() {
			integration.ExpectWeights(t, a, want, "/v1/health/service/web?passing", "/v1/query/q/execute")
		}
	}
	register("app-1", 1, "canary")
	register("app-2", 2, "stable")
	integration.AwaitResponse(t, a, `POST /v1/query {"Name": "q", "Service": {"Service": "web"}}`, http.StatusOK, "ID")
	a.Put(t, "/v1/traffic/web", `{"Weights": [{"Tag": "canary", "Percent": 5}]}`)
	expect(integration.PortWeights{1: 1, 2: 19})

	a.Put(t, "/v1/drains", `{"Node": "app-1", "Reason": "new disk"}`)
	expect(integration.PortWeights{2: 1})
	integration.AwaitResponse(t, a, `PUT /v1/drains {"Node": "app-2"}`, http.StatusConflict, `last available instance of "web"`)
	integration.ExpectBody(t, a, "/v1/catalog/why/web", `"Reason":"new disk"`)
	integration.ExpectBody(t, a, "/v1/catalog/why/web", `"Field":"node drain"`)
	integration.ExpectBody(t, a, "/v1/agent/why/dns/web.service.consul", "it is drained")
	integration.ExpectBody(t, a, "/v1/operator/doctor", "via agent "+a.Name+" (new disk)")

	// Neither the policy nor the node's absence ends the drain.
	integration.AwaitResponse(t, a, "DELETE /v1/traffic/web", http.StatusOK, "true")
	a.Put(t, "/v1/catalog/deregister", `{"Node": "app-1"}`)
	integration.ExpectBody(t, a, "/v1/drains", `"Registered":false`)
	register("app-1", 3, "canary")
	a.Put(t, "/v1/traffic/web", `{"Weights": [{"Tag": "canary", "Percent": 5}]}`)
	integration.ExpectWeights(t, a, integration.PortWeights{2: 1}, "web.service.consul.", "/v1/health/service/web?passing")

	integration.AwaitResponse(t, a, "DELETE /v1/drains?node=app-1&id=", http.StatusBadRequest, "id is empty")
	integration.AwaitResponse(t, a, "DELETE /v1/drains?node=app-1", http.StatusOK, `"Changed":true`)
	expect(integration.PortWeights{3: 1, 2: 19})
}

func TestDrainACLs(t *testing.T) { agenttest.Virtual(t, testDrainACLs) }

func testDrainACLs(t *testing.T) {
	a := agenttest.StartCluster(t, 1, 1, integration.DefaultDeny()...).Clients[0]
	a.Put(t, "/v1/catalog/register", `{"Node": "app", "Address": "192.0.2.1", "Service": {"Service": "web"}}`)
	host := integration.Grant(t, a, 1, `node "app" { policy = "write" }`)
	owner := integration.Grant(t, a, 2, `service "web" { policy = "write" }`)
	reader := integration.Grant(t, a, 3, `node "app" { policy = "read" } service "web" { policy = "read" }`)
	const node, instance = ` {"Node": "app", "Force": true}`, ` {"Service": "web", "ServiceID": "web", "Force": true}`
	integration.AwaitResponse(t, a, "PUT /v1/drains?token="+owner+node, http.StatusForbidden, "node:write")
	integration.AwaitResponse(t, a, "PUT /v1/drains?token="+host+node, http.StatusOK, "")
	integration.AwaitResponse(t, a, "PUT /v1/drains?token="+owner+instance, http.StatusOK, "")
	integration.AwaitResponse(t, a, "DELETE /v1/drains?node=app&token="+owner, http.StatusForbidden, "node:write")

	for _, path := range []string{"/v1/drains", "/v1/catalog/why/web"} {
		integration.ExpectBody(t, a, path, `"Accessor":"`+host+`"`)
		if body := integration.AwaitResponse(t, a, "GET "+path+"?token="+reader, http.StatusOK, "PUT /v1/drains"); strings.Contains(body, host) {
			t.Errorf("%s shows an accessor without acl:read: %s", path, body)
		}
	}
	for token, want := range map[string]int{host: 1, owner: 0, reader: 2} {
		var drains []struct{ Node string }
		if err := a.GetJSON(t.Context(), "/v1/drains?token="+token, &drains); err != nil || len(drains) != want {
			t.Errorf("token %s sees %v, %v, want %d drains", token, drains, err, want)
		}
	}
}
