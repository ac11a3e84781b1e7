package discovery_test

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/watch"
)

// The server fails after a client agent has received a result, but before the agent has subscribed
// to changes of that result. The replacement server has lower Raft indexes.
func TestLookupJustBeforeTheServersAreReplaced(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		const web = `{"Node": "host", "Address": %q, "Service": {"Service": "web", "Port": %d}, "Check": {"Name": "c", "ServiceID": "web", "Status": "passing"}}`
		c := agenttest.StartCluster(t, 1, 1)
		server, client := c.Servers[0], c.Clients[0]
		for port := range 100 {
			server.Put(t, "/v1/catalog/register", fmt.Sprintf(web, "192.0.2.1", port))
		}
		c.Net.Delay(20*time.Millisecond, 0)
		integration.Lookup(t, client, "web.service.consul.")
		if err := server.Stop(); err != nil {
			t.Fatal(err)
		}
		c.Net.Heal()
		server.Wipe()
		server.JoinVia(client)
		server.Rerun()
		integration.AwaitResponse(t, server, "PUT /v1/catalog/register "+fmt.Sprintf(web, "192.0.2.2", 80), 200, "true")
		time.Sleep(30 * time.Second)
		if got := integration.Lookup(t, client, "web.service.consul.").String(); !strings.Contains(got, "192.0.2.2") || strings.Contains(got, "192.0.2.1") {
			t.Errorf("want only the new address, got %s", got)
		}
	})
}

// The new servers have lower Raft indexes, which makes a blocking query verify its result with the
// servers. That verification must not replace the instances that the client agent has kept with the
// new servers' empty catalog.
func TestWatchKeepsHeldInstances(t *testing.T) {
	for _, key := range []string{"discovery_max_stale", "discovery_fallback_max_stale"} {
		t.Run(key, func(t *testing.T) { testWatchKeepsHeldInstances(t, key) })
	}
}

func testWatchKeepsHeldInstances(t *testing.T, key string) {
	agenttest.Virtual(t, func(t *testing.T) {
		const web = `PUT /v1/catalog/register {"Node": %q, "Address": "192.0.2.1", "Service": {"Service": "web"}}`
		c := agenttest.StartCluster(t, 1, 1, agenttest.HCL(key+` = "72h"`))
		server, client := c.Servers[0], c.Clients[0]
		for n := range 100 { // raises the index
			server.Put(t, fmt.Sprint("/v1/kv/", n), "")
		}
		integration.AwaitResponse(t, server, fmt.Sprintf(web, "old-host"), 200, "true")
		httpClient := client.Client()
		follower := watch.Follower{Query: watch.Query{Type: watch.Service, Service: "web"},
			Get: func(ctx context.Context, path string, parameters url.Values, _ string) (*http.Response, error) {
				request, err := http.NewRequestWithContext(ctx, http.MethodGet, client.URL(path+"?"+parameters.Encode()), nil)
				if err != nil {
					return nil, err
				}
				return httpClient.Do(request)
			}}
		// follow returns the results that a handler gets within 30 seconds, one per line.
		follow := func() (results string) {
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			_ = follower.Watch(ctx, func(c watch.Change) error { results += string(c.Data) + "\n"; return nil }, func(error) {})
			return results
		}
		if got := follow(); !strings.Contains(got, "old-host") {
			t.Fatalf("the first result is %s", got)
		}

		if err := server.Stop(); err != nil {
			t.Fatal(err)
		}
		server.Wipe()
		server.JoinVia(client)
		server.Rerun()
		if got := follow(); got != "" {
			t.Fatalf("the loss of data changed the result to %s", got)
		}
		integration.AwaitResponse(t, server, fmt.Sprintf(web, "new-host"), 200, "true")
		if got := follow(); !strings.Contains(got, "old-host") || !strings.Contains(got, "new-host") {
			t.Errorf("after a registration during the hold, the result is %q", got)
		}
	})
}
