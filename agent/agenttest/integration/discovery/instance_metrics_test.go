package discovery_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

var instanceSeries = regexp.MustCompile(`(?m)^muster_service_instances\{service="(.*)",status="(.*)"\} (\d+)$`)

// scrapeInstances returns the series of muster_service_instances by service, as "STATUS=COUNT " for each.
func scrapeInstances(t *testing.T, a *agenttest.Agent, query string) map[string]string {
	t.Helper()
	services := map[string]string{}
	for _, m := range instanceSeries.FindAllStringSubmatch(integration.AwaitResponse(t, a, "GET "+prometheusPath+query, http.StatusOK, ""), -1) {
		services[m[1]] += m[2] + "=" + m[3] + " "
	}
	return services
}

func registerWithStatus(t *testing.T, a *agenttest.Agent, node, service, id, status string) {
	t.Helper()
	a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": %q, "Address": "192.0.2.1", "Service": {"Service": %q, "ID": %q, "Tags": [%[3]q]},
		"Check": {"CheckID": %[3]q, "ServiceID": %[3]q, "Status": %q}}`, node, service, id, status))
}

func TestMetricsCountEachInstanceOnce(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1)
		a := c.Servers[0]
		expect := func(after, want string) {
			t.Helper()
			if got := scrapeInstances(t, a, "")["web"]; got != want {
				t.Errorf("after %s: got %q, want %q", after, got, want)
			}
		}
		failNode := func(node, check string) {
			a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": %q, "Address": "192.0.2.1", "Check": {"CheckID": %q, "Status": "critical"}}`, node, check))
		}
		for i, status := range []string{"passing", "passing", "warning", "critical", "critical", "critical"} {
			registerWithStatus(t, a, fmt.Sprint("host-", i), "web", fmt.Sprint("web-", i), status)
		}
		expect("the registrations", "passing=2 warning=1 critical=3 maintenance=0 drained=0 ")
		failNode("host-0", "disk")
		expect("a node's failure", "passing=1 warning=1 critical=4 maintenance=0 drained=0 ")
		a.Put(t, "/v1/traffic/web", `{"Weights": [{"Tag": "web-1", "Weight": 0}, {"Tag": "web-3", "Weight": 0}]}`)
		expect("two weights of 0", "passing=0 warning=1 critical=3 maintenance=0 drained=2 ")
		failNode("host-3", "_node_maintenance")
		failNode("host-4", "_node_maintenance")
		expect("maintenance", "passing=0 warning=1 critical=2 maintenance=2 drained=1 ")
		a.Put(t, "/v1/drains", `{"Node": "host-0", "Force": true}`)
		expect("a drain of the failed node", "passing=0 warning=1 critical=1 maintenance=2 drained=2 ")
		for i := range 6 {
			a.Put(t, "/v1/catalog/deregister", fmt.Sprintf(`{"Node": "host-%d"}`, i))
		}
		if got := scrapeInstances(t, a, ""); len(got) != 1 || got["consul"] == "" {
			t.Errorf("after the deregistrations: got %v, want only the servers' own service", got)
		}
		if got := scrapeInstances(t, c.Clients[0], ""); len(got) > 0 {
			t.Errorf("a client agent reports %v", got)
		}
	})
}

func TestInstanceMetricsAreFilteredAndBounded(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.StartCluster(t, 1, 0, integration.DefaultDeny()...).Servers[0]
		for i := range 1000 {
			registerWithStatus(t, a, fmt.Sprint("host-", i/20), fmt.Sprintf("many-%03d", i), fmt.Sprint("id-", i), "passing")
		}
		for service, status := range map[string]string{
			"many-x-failed": "critical", "many-x-warned": "warning", "own": "passing", "own-" + strings.Repeat("x", 253): "critical",
		} {
			registerWithStatus(t, a, "host", service, service, status)
		}
		scrape := func(rules string) map[string]string {
			return scrapeInstances(t, a, "&token="+integration.Grant(t, a, 1, `agent_prefix "" { policy = "read" } `+rules))
		}
		if got := scrape(""); len(got) > 0 {
			t.Errorf("without service:read: got %v", got)
		}
		if got := scrape(`service_prefix "own" { policy = "read" }`); len(got) != 1 || got["own"] == "" {
			t.Errorf("got %v, want only the service own", got)
		}
		got := scrape(`service_prefix "many-" { policy = "read" }`)
		if len(got) != 1000 || got["many-x-failed"] == "" || got["many-x-warned"] == "" || got["many-997"] == "" {
			t.Errorf("got %d services, with %q for the failed one and %q for the one with a warning", len(got), got["many-x-failed"], got["many-x-warned"])
		}
	})
}
