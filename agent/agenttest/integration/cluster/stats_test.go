package cluster_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// Users' scripts read certain keys of the agent's statistics, so those keys must stay present.
func TestStatsHaveTheKeysThatScriptsRead(t *testing.T) {
	agenttest.Virtual(t, testStatsHaveTheKeysThatScriptsRead)
}

func testStatsHaveTheKeysThatScriptsRead(t *testing.T) {
	const pool = "coordinate_resets encrypted event_queue event_time failed health_score intent_queue left member_time members query_queue query_time"
	want := map[string]string{
		"agent":   "check_monitors check_ttls checks services",
		"build":   "prerelease revision version version_metadata",
		"runtime": "arch cpu_count goroutines max_procs os version", "serf_lan": pool,
	}
	server := maps.Clone(want)
	server["consul"] = "acl bootstrap known_datacenters leader leader_addr server"
	server["serf_wan"] = pool
	server["raft"] = "applied_index commit_index fsm_pending last_contact last_log_index last_log_term last_snapshot_index last_snapshot_term" +
		" latest_configuration latest_configuration_index num_peers protocol_version protocol_version_max protocol_version_min" +
		" snapshot_version_max snapshot_version_min state term"
	want["consul"] = "acl known_servers server"

	c := agenttest.StartCluster(t, 1, 1, agenttest.WAN(), agenttest.HCL(`encrypt = "cg8StVXbQJ0gPvMd9o7yrg=="`))
	for _, side := range []struct {
		agent *agenttest.Agent
		want  map[string]string
	}{{c.Servers[0], server}, {c.Clients[0], want}} {
		got := integration.Stats(t, side.agent)
		for group, keys := range side.want {
			for key := range strings.FieldsSeq(keys) {
				if _, ok := got[group][key]; !ok {
					t.Errorf("%s: %s has no %s: %v", side.agent.Name, group, key, slices.Sorted(maps.Keys(got[group])))
				}
			}
		}
	}
	if got := integration.Stats(t, c.Clients[0]); got["serf_wan"] != nil || got["raft"] != nil {
		t.Errorf("the client agent is in pools of servers: %v", got)
	}
}

func TestStatsOfThePools(t *testing.T) { agenttest.Virtual(t, testStatsOfThePools) }

func testStatsOfThePools(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 2, agenttest.HCL(`encrypt = "cg8StVXbQJ0gPvMd9o7yrg=="
		advertise_addr_wan = "203.0.113.7"`), agenttest.WAN())
	server := c.Servers[0]
	before := integration.Stats(t, server)
	for group, members := range map[string]string{"serf_lan": "3", "serf_wan": "1"} {
		pool := before[group]
		if pool["members"] != members || pool["failed"] != "0" || pool["left"] != "0" || pool["encrypted"] != "true" || pool["health_score"] != "0" {
			t.Errorf("%s: %v", group, pool)
		}
	}
	raft := before["raft"]["latest_configuration"]
	if want := "Address:" + before["consul"]["leader_addr"] + "}]"; !strings.HasPrefix(raft, "[{Suffrage:Voter ID:") || !strings.HasSuffix(raft, want) {
		t.Errorf("the servers are %s, which lacks %s", raft, want)
	}
	if code, _, err := c.Clients[1].Do(t.Context(), "PUT", "/v1/agent/leave", nil); err != nil || code != 200 {
		t.Fatalf("%d %v", code, err)
	}
	c.Eventually("one has left", func() error {
		if pool := integration.Stats(t, server)["serf_lan"]; pool["left"] != "1" || pool["members"] != "3" || pool["member_time"] == before["serf_lan"]["member_time"] {
			return fmt.Errorf("the pool is %v", pool)
		}
		return nil
	})

	var wan []struct {
		Name, Addr string
		Port       int
		Status     int
		Tags       map[string]string
	}
	if err := server.GetJSON(t.Context(), "/v1/agent/members?wan=1", &wan); err != nil {
		t.Fatal(err)
	}
	if len(wan) != 1 || wan[0].Name != "s1.dc1" || wan[0].Addr != "203.0.113.7" || fmt.Sprint("127.0.0.1:", wan[0].Port) != server.WANAddr() || wan[0].Status != 1 || wan[0].Tags["wan_join_port"] != fmt.Sprint(wan[0].Port) {
		t.Errorf("between datacenters there are %+v", wan)
	}
	// A client agent is in no pool across datacenters.
	if err := c.Clients[0].GetJSON(t.Context(), "/v1/agent/members?wan=1", &wan); err != nil || len(wan) != 0 {
		t.Errorf("%+v %v", wan, err)
	}
}
