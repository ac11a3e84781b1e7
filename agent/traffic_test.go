package agent_test

import (
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"
	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/parallel"
)

// portWeights holds the weights of the discoverable instances by port.
type portWeights map[int]int

// expectWeights waits until each source, a DNS name or an HTTP path, returns the weights.
func expectWeights(t *testing.T, a *agenttest.Agent, want portWeights, sources ...string) {
	t.Helper()
	for _, source := range sources {
		agenttest.Eventually(t, a.Name+" "+source, func() (err error) {
			got := portWeights{}
			var result api.PreparedQueryExecuteResponse
			switch {
			case strings.HasPrefix(source, "/v1/query"):
				err = a.GetJSON(t.Context(), source, &result)
			case strings.HasPrefix(source, "/v1/"):
				err = a.GetJSON(t.Context(), source, &result.Nodes)
			default:
				reply, err := a.Exchange("udp", new(dns.Msg).SetQuestion(source, dns.TypeSRV).SetEdns0(4096, false))
				if err != nil {
					return err
				}
				for _, rr := range reply.Answer {
					got[int(rr.(*dns.SRV).Port)] = int(rr.(*dns.SRV).Weight)
				}
			}
			for _, e := range result.Nodes {
				got[e.Service.Port] = e.Service.Weights.Passing
			}
			if err == nil && !maps.Equal(got, want) {
				err = fmt.Errorf("got %v, want %v", got, want)
			}
			return err
		})
	}
}

func expectBody(t *testing.T, a *agenttest.Agent, path, want string) {
	t.Helper()
	agenttest.Eventually(t, path, func() error {
		_, body, err := a.Do(t.Context(), http.MethodGet, path, nil)
		if err == nil && !strings.Contains(body, want) {
			err = fmt.Errorf("got %s, want %s in it", body, want)
		}
		return err
	})
}

// TestTrafficPolicy follows a policy through every kind of read, at a server and a client agent.
func TestTrafficPolicy(t *testing.T) {
	parallel.Long(t)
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
	stream, streamed, index := followChanges(t, client, "health=web&passing", "", ""), picture{}, "0"
	expect := func(want, fromQuery portWeights, failOpen string) {
		t.Helper()
		send("GET", passing+"&index="+index, "") // blocks unless the index has moved
		for _, a := range c.Agents() {
			expectWeights(t, a, want, "web.service.consul.", passing, "/v1/health/service/web?pick=9")
			expectWeights(t, a, fromQuery, "q.query.consul.", "/v1/query/q/execute")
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
			if maps.Equal(streamed["health=web"], named("health=web", current)) {
				return
			}
			e, ok := stream.next()
			if !ok {
				t.Fatalf("the stream ended with %v, want %v", streamed, current)
			}
			streamed.take(e)
		}
	}
	for i, tag := range []string{"canary", "stable", "stable", "stable"} {
		register(i+1, i+1, tag)
	}
	send("POST", "/v1/query", `{"Name": "q", "Service": {"Service": "web"}}`)
	all := portWeights{1: 10, 2: 10, 3: 10, 4: 10}
	expect(all, all, "")

	client.Put(t, "/v1/traffic/web", `{"Weights": [{"Tag": "canary", "Weight": 5}, {"ServiceID": "web-4", "Weight": 0}], "MinHealthyPercent": 50}`)
	all = portWeights{1: 5, 2: 10, 3: 10}
	expect(all, all, "")
	expectBody(t, client, "/v1/catalog/why/web", "the traffic policy drains it")
	expectBody(t, client, "/v1/catalog/why/web", "PUT /v1/traffic/")
	expectBody(t, client, "/v1/agent/why/dns/web.service.consul", "the traffic policy drains it")
	var stored []api.CatalogService
	if err := client.GetJSON(t.Context(), "/v1/catalog/service/web?tag=canary", &stored); err != nil || stored[0].ServiceWeights.Passing != 10 {
		t.Errorf("the registration is %+v, %v", stored, err)
	}

	client.Put(t, "/v1/agent/service/deregister/web-1", "")
	register(1, 9, "canary")
	all = portWeights{9: 5, 2: 10, 3: 10}
	expect(all, all, "")

	client.Put(t, "/v1/agent/check/fail/service:web-1", "")
	expect(portWeights{2: 10, 3: 10}, portWeights{2: 10, 3: 10}, "")
	client.Put(t, "/v1/agent/check/fail/service:web-2", "")
	expect(all, portWeights{3: 10}, "true")
	expectBody(t, client, "/v1/catalog/why/web", "failing open")
	expectBody(t, server, "/v1/agent/metrics?format=prometheus", "\nmuster_traffic_failing_open 1")

	snapshot := send("GET", "/v1/snapshot", "")
	send("DELETE", "/v1/traffic/web", "")
	expect(portWeights{3: 10, 4: 10}, portWeights{3: 10, 4: 10}, "")
	send("PUT", "/v1/snapshot", snapshot)
	expect(all, portWeights{3: 10}, "true")
}
