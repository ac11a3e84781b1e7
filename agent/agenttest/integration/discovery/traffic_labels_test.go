package discovery_test

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// TestWeightLabels checks the weights that a traffic policy publishes in the responses of a client
// agent.
func TestWeightLabels(t *testing.T) { agenttest.Virtual(t, testWeightLabels) }

func testWeightLabels(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 1)
	a := c.Clients[0]
	const path = "/v1/health/service/web"
	get := channels{t: t, a: a}.get
	register := func(id int, status string) {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "host-%d", "Address": "10.0.0.%[1]d", "Check": {"Name": "up", "Status": %q},
			"Service": {"Service": "web", "Port": %[1]d, "Tags": ["w=100"], "Meta": {"weight": "100"}}}`, id, status))
	}
	expect := func(target string, want ...int) {
		t.Helper()
		var result api.PreparedQueryExecuteResponse
		if strings.HasPrefix(target, path) {
			get(target, &result.Nodes)
		} else {
			get(target, &result)
		}
		var got []int
		for _, e := range result.Nodes {
			s := e.Service
			if got = append(got, s.Weights.Passing); s.Meta["weight"] != fmt.Sprint(s.Weights.Passing) || !slices.Equal(s.Tags, []string{"w=" + s.Meta["weight"]}) {
				t.Errorf("%s: the labels disagree with the weight: %+v", target, s)
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", target, got, want)
		}
	}
	blocking := func(path string) string {
		response, err := a.Client().Get(a.URL(path))
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		return path + "?stale&wait=5s&index=" + response.Header.Get("X-Consul-Index")
	}
	register(1, "passing")
	register(2, "passing")
	if status, text, err := a.Do(t.Context(), "POST", "/v1/query", strings.NewReader(`{"Name": "q", "Service": {"Service": "web"}}`)); status != 200 {
		t.Fatal(text, err)
	}
	stream, streamed := integration.WatchChanges(t, a, "health=web", "", ""), integration.StreamState{}
	awaitStream := func() {
		var current any
		for get(path, &current); !maps.Equal(streamed["health=web"], integration.RowsByName("health=web", current)); {
			e, ok := stream.Next()
			if !ok {
				t.Fatalf("the stream ended with %v, want %v", streamed, current)
			}
			streamed.Apply(e)
		}
	}
	set := func(policy string) func() { return func() { a.Put(t, "/v1/traffic/web", policy) } }
	for i, step := range []struct {
		change func()
		want   []int
	}{
		{set(`{"WeightMeta": "weight", "WeightTag": "w="}`), []int{1, 1}},
		{set(`{"Weights": [{"Node": "host-1", "Percent": 95}]}`), []int{1, 19}},
		{set(`{"Weights": [{"Node": "host-1", "Percent": 5}]}`), []int{1, 19}}, // the same set of tags
		{func() { register(3, "warning") }, []int{2, 19, 19}},
	} {
		var before, after map[string][]string
		get("/v1/catalog/services", &before)
		instances, services, began := blocking(path), blocking("/v1/catalog/services"), time.Now()
		time.AfterFunc(time.Second, step.change)
		if get(services, &after); slices.Equal(before["web"], after["web"]) {
			t.Errorf("step %d: the list of services still has %v", i, after)
		}
		for _, target := range []string{instances, path + "?pick=9", "/v1/query/q/execute"} {
			expect(target, step.want...)
		}
		if took := time.Since(began); took > 3*time.Second {
			t.Errorf("step %d: the blocking queries took %v", i, took)
		}
		awaitStream()
	}
	status, text, _ := a.Do(t.Context(), "PUT", "/v1/traffic/web", strings.NewReader(`{"Weights": [{"Tag": "w=1", "Weight": 2}]}`))
	if status != 400 || !strings.Contains(text, "would hide the tag") {
		t.Errorf("a rule for a tag that the inherited prefix hides: %d %s", status, text)
	}
	stream, streamed = integration.WatchChanges(t, a, "health=web", "", ""), integration.StreamState{}
	awaitStream()
	expect(path+"?passing", 1, 19)
	expect(path+"?filter="+url.QueryEscape("Service.Port != 2"), 1, 19)
	integration.ExpectWeights(t, a, integration.PortWeights{1: 6872, 2: 65280, 3: 65280}, "web.service.consul.")
	integration.ExpectBody(t, a, "/v1/catalog/service/web", `"w=100"`)

	if err := c.Servers[0].Stop(); err != nil {
		t.Fatal(err)
	}
	expect(path+"?stale&passing", 1, 19)
}
