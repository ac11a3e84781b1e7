package discovery_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

const fallback = `discovery_fallback_max_stale = "72h"` + "\n"

// consistencyOf returns the consistency mode in which a GET request was served, or else its status.
func consistencyOf(t *testing.T, a *agenttest.Agent, path string) string {
	t.Helper()
	response, err := a.Client().Get(a.URL(path))
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode != 200 {
		return response.Status
	}
	return response.Header.Get("X-Consul-Effective-Consistency")
}

func TestDefaultReadsFallBackDuringAnOutage(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 1, agenttest.HCL(fallback))
		client, survivor := c.Clients[0], c.Followers()[0]
		expect := func(a *agenttest.Agent, path, want string) {
			t.Helper()
			began := time.Now()
			if got := consistencyOf(t, a, "/v1/"+path); !strings.HasPrefix(got, want) || want != "5" && time.Since(began) > 3*time.Second {
				t.Errorf("%s at %s: got %s after %s, want %s", path, a.Name, got, time.Since(began), want)
			}
		}
		for i, a := range c.Agents() {
			a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "far", "Address": "192.0.2.1", "Service": {"Service": "web", "ID": "web-%d"}}`, i))
			if _, got, err := a.Do(t.Context(), "GET", "/v1/catalog/service/web", nil); !strings.Contains(got, fmt.Sprint("web-", i)) {
				t.Errorf("%s misses its write: %s, %v", a.Name, got, err)
			}
			expect(a, "catalog/service/web", "leader")
		}
		stop := func(servers ...*agenttest.Agent) {
			for _, a := range servers {
				if err := a.Stop(); err != nil {
					t.Fatal(err)
				}
			}
		}
		stop(c.Followers()[1], c.Leader())
		time.Sleep(5 * time.Second) // the survivor has taken over, until its lease ends
		for _, a := range []*agenttest.Agent{client, survivor} {
			for _, path := range []string{"catalog/service/web", "catalog/nodes", "health/node/far", "catalog/why/web"} {
				expect(a, path, "stale")
			}
			expect(a, "kv/a", "5")
		}
		stop(survivor)
		expect(client, "catalog/service/web", "stale")
		expect(client, "catalog/service/web?consistent", "5")

		for _, a := range c.Servers {
			a.Rerun()
		}
		integration.AwaitResponse(t, client, "GET /v1/catalog/service/web?leader", 200, "web-0")
		time.Sleep(time.Minute)
		expect(client, "catalog/service/web", "leader")
	})
}

func TestExplicitMaxStaleOverridesTheFallback(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		for value, want := range map[string]string{"1h": "stale", "0s": "leader"} {
			a := agenttest.Start(t, agenttest.HCL(fmt.Sprintf("%sdiscovery_max_stale = %q", fallback, value)))
			for _, path := range []string{"/v1/catalog/nodes", "/v1/catalog/nodes?index=1&wait=1s"} {
				if got := consistencyOf(t, a, path); got != want {
					t.Errorf("%s with %s: got %s, want %s", path, value, got, want)
				}
			}
		}
	})
}
