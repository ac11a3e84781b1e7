package cluster_test

import (
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// TestMetricsMatchTheReference checks that the metrics reference lists each metric that a busy
// cluster reports, with the right type and labels. It thereby notices a metric that a new version
// of the Raft or gossip library adds.
//
// The test is not parallel, because those libraries report to the agent that was started last in
// the process.
func TestMetricsMatchTheReference(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/reference/metrics-reference.md")
	if err != nil {
		t.Fatal(err)
	}
	documented := map[string]string{} // the type and labels of each Prometheus name
	for _, row := range regexp.MustCompile("(?m)^\\| `(\\w+)` \\| `[^`]+` \\| (\\w+) \\| ([^|]*)\\|").FindAllStringSubmatch(string(page), -1) {
		documented[row[1]] = strings.TrimSpace(row[2] + " " + strings.NewReplacer("`", "", ",", "").Replace(row[3]))
	}

	c := agenttest.StartCluster(t, 3, 1, agenttest.Each(func(string) []agenttest.Option {
		return []agenttest.Option{agenttest.OnDisk(t.TempDir())}
	}))
	leader := c.Leader()
	leader.Put(t, "/v1/agent/service/register", `{"Name": "web", "Check": {"TCP": "`+leader.HTTP+`", "Interval": "1s"}}`)
	integration.AwaitResponse(t, leader, "GET /v1/health/service/web?passing", http.StatusOK, `"web"`)
	integration.Lookup(t, leader, "web.service.consul.")
	_, snapshot, err := leader.Do(t.Context(), http.MethodGet, "/v1/snapshot", nil)
	if err != nil {
		t.Fatal(err)
	}
	leader.Put(t, "/v1/snapshot", snapshot)

	seen := map[string]bool{}
	labelName := regexp.MustCompile(`[{,](\w+)="`)
	for _, a := range c.Agents() {
		text := integration.AwaitResponse(t, a, "GET /v1/agent/metrics?format=prometheus", http.StatusOK, "# TYPE")
		// Each match has a metric's name and type, and the labels of its first series.
		for _, m := range regexp.MustCompile(`# TYPE ((?:consul|muster)_\w+) (\w+)\n\w+(\{.*\})? `).FindAllStringSubmatch(text, -1) {
			var labels []string
			for _, label := range labelName.FindAllStringSubmatch(m[3], -1) {
				if label[1] != "quantile" {
					labels = append(labels, label[1])
				}
			}
			slices.Sort(labels)
			if got := strings.TrimSpace(m[2] + " " + strings.Join(labels, " ")); got != documented[m[1]] {
				t.Errorf("%s has the type and labels %q, but the reference has %q", m[1], got, documented[m[1]])
			}
			seen[m[1]] = true
		}
	}
	for _, name := range []string{"consul_raft_net_rpcDecode", "consul_memberlist_node_instances", "consul_dns_query"} {
		if !seen[name] {
			t.Errorf("no agent reports %s", name)
		}
	}
}
