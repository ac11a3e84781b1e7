package discovery_test

import (
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/internal/testenv"
)

// TestTrafficPolicy checks the effect of a traffic policy on every kind of read, at a server and at
// a client agent.
func TestTrafficPolicy(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, testTrafficPolicy)
}

func testTrafficPolicy(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 1)
	server, client := c.Servers[0], c.Clients[0]
	send := func(method, path, body string) string {
		t.Helper()
		status, text, err := client.Do(t.Context(), method, path, strings.NewReader(body))
		if err != nil || status != http.StatusOK {
			t.Fatalf("%s %s: %d %s %v", method, path, status, text, err)
		}
		return text
	}
	register := func(id, port int, tag string) {
		client.Put(t, "/v1/agent/service/register", fmt.Sprintf(
			`{"Name": "web", "ID": "web-%d", "Port": %d, "Tags": [%q], "Weights": {"Passing": 10, "Warning": 1}, "Check": {"TTL": "1h", "Status": "passing"}}`, id, port, tag))
	}
	const passing = "/v1/health/service/web?passing"
	stream, streamed, index := integration.WatchChanges(t, client, "health=web&passing", "", ""), integration.StreamState{}, "0"
	expect := func(want, fromQuery integration.PortWeights, failOpen string) {
		t.Helper()
		send("GET", passing+"&index="+index, "") // blocks unless the index has moved
		for _, a := range c.Agents() {
			integration.ExpectWeights(t, a, want, "web.service.consul.", passing, "/v1/health/service/web?pick=9")
			integration.ExpectWeights(t, a, fromQuery, "q.query.consul.", "/v1/query/q/execute")
		}
		response, err := client.Client().Get(client.URL(passing))
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if index = response.Header.Get("X-Consul-Index"); response.Header.Get("X-Muster-Fail-Open") != failOpen {
			t.Errorf("got headers %v, want X-Muster-Fail-Open to be %q", response.Header, failOpen)
		}
		for {
			var current any
			if err := client.GetJSON(t.Context(), passing, &current); err != nil {
				t.Fatal(err)
			}
			if maps.Equal(streamed["health=web"], integration.RowsByName("health=web", current)) {
				return
			}
			e, ok := stream.Next()
			if !ok {
				t.Fatalf("the stream ended with %v, want %v", streamed, current)
			}
			streamed.Apply(e)
		}
	}
	for i, tag := range []string{"canary", "stable", "stable", "stable"} {
		register(i+1, i+1, tag)
	}
	send("POST", "/v1/query", `{"Name": "q", "Service": {"Service": "web"}}`)
	all := integration.PortWeights{1: 10, 2: 10, 3: 10, 4: 10}
	expect(all, all, "")

	client.Put(t, "/v1/traffic/web", `{"Weights": [{"Tag": "canary", "Weight": 5}, {"ServiceID": "web-4", "Weight": 0}], "MinHealthyPercent": 50}`)
	all = integration.PortWeights{1: 5, 2: 10, 3: 10}
	expect(all, all, "")
	integration.ExpectBody(t, client, "/v1/catalog/why/web", "the traffic policy gives it weight 0")
	integration.ExpectBody(t, client, "/v1/catalog/why/web", "PUT /v1/traffic/")
	integration.ExpectBody(t, client, "/v1/agent/why/dns/web.service.consul", "the traffic policy gives it weight 0")
	var stored []api.CatalogService
	if err := client.GetJSON(t.Context(), "/v1/catalog/service/web?tag=canary", &stored); err != nil || stored[0].ServiceWeights.Passing != 10 {
		t.Errorf("the registration is %+v, %v", stored, err)
	}

	client.Put(t, "/v1/agent/service/deregister/web-1", "")
	register(1, 9, "canary")
	all = integration.PortWeights{9: 5, 2: 10, 3: 10}
	expect(all, all, "")

	client.Put(t, "/v1/agent/check/fail/service:web-1", "")
	expect(integration.PortWeights{2: 10, 3: 10}, integration.PortWeights{2: 10, 3: 10}, "")
	client.Put(t, "/v1/agent/check/fail/service:web-2", "")
	expect(all, integration.PortWeights{3: 10}, "true")
	integration.ExpectBody(t, client, "/v1/catalog/why/web", "failing open")
	integration.ExpectBody(t, server, "/v1/agent/metrics?format=prometheus", "\nmuster_traffic_failing_open 1")

	snapshot := send("GET", "/v1/snapshot", "")
	send("DELETE", "/v1/traffic/web", "")
	expect(integration.PortWeights{3: 10, 4: 10}, integration.PortWeights{3: 10, 4: 10}, "")
	send("PUT", "/v1/snapshot", snapshot) // the policy stays deleted
	expect(integration.PortWeights{3: 10, 4: 10}, integration.PortWeights{3: 10, 4: 10}, "")
	send("PUT", "/v1/snapshot?discard-registrations", snapshot)
	expect(all, integration.PortWeights{3: 10}, "true")
}
