package agent_test

import (
	"cmp"
	"flag"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/internal/testenv"
)

var watchedInstances = flag.Int("watch.instances", 10_000, "the size of the large catalog in BenchmarkWatchers")

// narrow selects a token that cannot read the agents' own nodes.
var narrow = "token=" + integration.UUID(2)

// watchedEndpoints lists endpoints that support blocking queries, grouped by a request that changes
// their results. Each time that request is sent, # is replaced with a new number.
var watchedEndpoints = []struct {
	change string
	paths  []string
}{
	{`PUT /v1/catalog/register {"Node": "web-0", "Address": "192.168.0.0", "NodeMeta": {"n": "#"}, "Service": {"Service": "web", "Tags": ["v#"]},
		"Check": {"Name": "c", "ServiceID": "web", "Status": "critical", "Output": "#"}}`, []string{
		"/v1/catalog/services", "/v1/catalog/services?" + narrow, "/v1/catalog/services?search=web",
		"/v1/catalog/nodes", "/v1/catalog/nodes?near=web-1", "/v1/catalog/service/web", "/v1/catalog/node/web-0",
		"/v1/catalog/node-services/web-0", "/v1/catalog/why/web", "/v1/health/service/web", "/v1/health/service/web?stale",
		"/v1/health/service/web?near=web-1", "/v1/health/checks/web", "/v1/health/node/web-0", "/v1/health/state/any",
		"/v1/health/state/any?" + narrow, "/v1/health/state/critical", "/v1/health/summary", "/v1/health/summary?" + narrow,
		"/v1/health/overview", "/v1/health/overview?" + narrow, "/v1/shares/web", "/v1/operator/usage",
	}},
	{`PUT /v1/traffic/web {"Weights": [{"Tag": "v1", "Weight": #}]}`, []string{"/v1/traffic", "/v1/traffic/web"}},
	{`PUT /v1/drains {"Node": "web-2", "Reason": "#", "Force": true}`, []string{"/v1/drains"}},
	{`PUT /v1/coordinate/update {"Node": "web-0", "Coord": {"Vec": [0.#, 0, 0, 0, 0, 0, 0, 0], "Error": 0.#1, "Height": 0.001}}`,
		[]string{"/v1/coordinate/nodes", "/v1/coordinate/node/web-0"}},
	{`PUT /v1/kv/dir/key #`, []string{"/v1/kv/dir/key", "/v1/kv/dir?recurse", "/v1/kv/dir?keys"}},
	{`PUT /v1/session/create {"Node": "web-1", "NodeChecks": []}`, []string{"/v1/session/list", "/v1/session/node/web-1"}},
	{`POST /v1/query {"Name": "q#", "Service": {"Service": "web"}}`, []string{"/v1/query"}},
	{`PUT /v1/acl/policy {"Name": "p#"}`, []string{"/v1/acl/policies"}},
	{`PUT /v1/acl/role {"Name": "r#"}`, []string{"/v1/acl/roles"}},
	{`PUT /v1/acl/token {}`, []string{"/v1/acl/tokens"}},
	{`PUT /v1/bridge/b {"Format": "curator", "Path": "/services-#", "Token": "` + integration.ManagementToken + `"}`, []string{"/v1/bridges", "/v1/bridge/b"}},
	{`PUT /v1/event/fire/deploy #`, []string{"/v1/event/list"}},
	// This change must come last. The client agent keeps watching the list of services afterwards,
	// which would add to the bytes that are measured for the other changes.
	{`PUT /v1/catalog/register {"Node": "web-0", "Address": "192.168.0.0", "Service": {"Service": "web", "Tags": ["v#"]}}`,
		[]string{"/v1/catalog/services?stale"}},
}

// BenchmarkWatchers measures the cost of one change while clients watch an endpoint, at a server
// and through a client agent. It reports the CPU time of the whole process with one client, in a
// catalog of 500 instances and in a large one. For the large catalog, it also reports the CPU time
// of each further client up to 50, and the bytes that the client agent receives with one client.
func BenchmarkWatchers(b *testing.B) {
	small, large := startWatched(b, 500), startWatched(b, *watchedInstances)
	for _, e := range watchedEndpoints {
		for _, path := range e.paths {
			for at, place := range []string{"server", "agent"} {
				b.Run(strings.NewReplacer("/v1/", "", "/", "-", narrow, "narrow").Replace(path)+"/"+place, func(b *testing.B) {
					few, _ := small.watch(b, at, path, e.change, 1)
					one, bytes := large.watch(b, at, path, e.change, 1)
					many, _ := large.watch(b, at, path, e.change, 50)
					b.ReportMetric(0, "ns/op")
					b.ReportMetric(few/1e6, "ms-small")
					b.ReportMetric(one/1e6, "ms-large")
					b.ReportMetric((many-one)/49/1e6, "ms-further")
					if place == "agent" {
						b.ReportMetric(float64(bytes), "bytes")
					}
				})
			}
		}
	}
}

// watchedCluster has one server and one client agent.
type watchedCluster struct {
	*agenttest.Cluster
	changes int
}

func startWatched(b *testing.B, others int) *watchedCluster {
	c := agenttest.StartCluster(b, 1, 1, integration.DefaultDeny()...)
	fillCatalog(b, c.Servers[0], others)
	integration.Grant(b, c.Servers[0], 2, `service_prefix "" { policy = "read" } node_prefix "n" { policy = "read" } node_prefix "web" { policy = "read" }`)
	return &watchedCluster{Cluster: c}
}

func (c *watchedCluster) change(b *testing.B, request string) {
	c.changes++
	parts := strings.SplitN(strings.ReplaceAll(request, "#", strconv.Itoa(c.changes)), " ", 3)
	if status, body, err := c.Servers[0].Do(b.Context(), parts[0], parts[1], strings.NewReader(parts[2])); status != http.StatusOK {
		b.Fatal(status, body, err)
	}
}

// watch returns the lowest CPU time and the fewest bytes of b.N changes, for clients of one of the cluster's agents.
func (c *watchedCluster) watch(b *testing.B, at int, path, change string, clients int) (cpu float64, bytes int) {
	a, client := c.Agents()[at], &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: clients}}
	defer client.CloseIdleConnections()
	if !strings.Contains(path, "?") {
		path += "?"
	}
	get := func(index string) string {
		request, _ := http.NewRequestWithContext(b.Context(), "GET", a.URL(path+"&wait=1m&index="+index), nil)
		request.Header.Set("Accept-Encoding", "gzip") // setting it explicitly keeps the client from decompressing
		if !strings.Contains(path, narrow) {
			request.Header.Set("X-Consul-Token", integration.ManagementToken)
		}
		response, err := client.Do(request)
		if err != nil {
			b.Error(err)
			return index
		}
		defer response.Body.Close()
		if _, err := io.Copy(io.Discard, response.Body); err != nil || response.StatusCode != http.StatusOK {
			b.Error(response.Status, err)
		}
		return response.Header.Get("X-Consul-Index")
	}
	c.change(b, change)
	index := get("1")
	for range b.N {
		received, began := c.Net.Received(a.Name), testenv.CPUTime(b)
		var watchers sync.WaitGroup
		next := make([]string, clients)
		for i := range next {
			watchers.Go(func() { next[i] = get(index) })
		}
		time.Sleep(100 * time.Millisecond) // a client that comes late does the same work, apart from waiting
		c.change(b, change)
		watchers.Wait()
		spent, sent := float64(testenv.CPUTime(b)-began), c.Net.Received(a.Name)-received
		index, cpu, bytes = next[0], min(cmp.Or(cpu, spent), spent), min(cmp.Or(bytes, sent), sent)
	}
	return cpu, bytes
}
