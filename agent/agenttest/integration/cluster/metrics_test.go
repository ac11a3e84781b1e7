package cluster_test

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/internal/testenv"
)

// scrape requests an agent's metrics as Prometheus does. It returns the samples, keyed by metric
// name and labels.
func scrape(t *testing.T, a *agenttest.Agent) map[string]string {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, a.URL("/v1/agent/metrics"), nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Accept", "application/openmetrics-text;version=1.0.0;q=0.6,text/plain;version=0.0.4;q=0.5,*/*;q=0.1")
	answer, err := a.Client().Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	lines := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if strings.Contains(line, "Raft or gossip library") && !strings.Contains(line, "_raft_") && !strings.Contains(line, "_memberlist_") {
			t.Errorf("the table of metrics lacks %s", line)
		}
		if end := strings.LastIndexByte(line, ' '); line[0] != '#' {
			lines[line[:end]] = strings.TrimSpace(line[end:])
		}
	}
	return lines
}

func TestAgentsAreMeasured(t *testing.T) { agenttest.Virtual(t, testAgentsAreMeasured) }

func testAgentsAreMeasured(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 1, agenttest.HCL(`telemetry { prefix_filter = ["-consul.txn"] }`))
	server, client := c.Servers[0], c.Clients[0]
	client.Put(t, "/v1/kv/a-key", "x")
	for _, want := range []struct {
		agent        *agenttest.Agent
		there, moved []string
		missing      []string
	}{
		{server, []string{"consul_server_isLeader", "consul_autopilot_healthy", `consul_state_nodes{datacenter="dc1"}`, "muster_disk_free_bytes", "consul_acl_blocked_service_registration"},
			[]string{"consul_rpc_request", "consul_rpc_accept_conn", "consul_fsm_kvs_count", "consul_leader_reconcile_count"}, []string{"consul_txn_apply_count"}},
		{client, []string{`consul_members_servers{datacenter="dc1"}`, "consul_runtime_alloc_bytes", "go_goroutines"},
			[]string{"consul_client_rpc", "consul_kvs_apply_count", `consul_api_http_count{method="PUT",path="v1_kv_"}`}, []string{"consul_server_isLeader"}},
	} {
		got := scrape(t, want.agent)
		for _, name := range append(want.there, want.moved...) {
			if _, ok := got[name]; !ok {
				t.Errorf("%s lacks %s: %v", want.agent.Name, name, got)
			}
		}
		for _, name := range want.moved {
			if got[name] == "0" {
				t.Errorf("%s has counted no %s", want.agent.Name, name)
			}
		}
		for _, name := range want.missing {
			if _, ok := got[name]; ok {
				t.Errorf("%s has %s", want.agent.Name, name)
			}
		}
		for name := range got {
			if strings.Contains(name, "a-key") {
				t.Errorf("a user's key is in %s", name)
			}
		}
	}
}

// The libraries report to a process-wide sink, whose package depends on build tags. The test is
// serial because the newest agent owns that sink.
func TestLibraryMetricsAppear(t *testing.T) {
	testenv.Long(t)
	c := agenttest.StartCluster(t, 2, 1)
	client := c.Clients[0]
	client.Put(t, "/v1/kv/a-key", "x")
	for _, name := range []string{
		"consul_raft_apply", "consul_raft_commitTime_count", "consul_raft_rpc_processHeartbeat_count",
		`consul_memberlist_gossip_count{network="lan"}`,
	} {
		agenttest.Eventually(t, name+" is counted", func() error {
			for _, a := range []*agenttest.Agent{c.Servers[0], c.Servers[1], client} {
				if value := scrape(t, a)[name]; value != "" && value != "0" {
					return nil
				}
			}
			return errors.New("it is zero or missing")
		})
	}
}
