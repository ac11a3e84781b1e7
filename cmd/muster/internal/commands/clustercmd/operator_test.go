package clustercmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

const raftAnswer = `{"Index":5,"Servers":[
 {"ID":"aaaa","Node":"srv-1","Address":"10.0.0.1:8300","Leader":true,"ProtocolVersion":"3","Voter":true,"LastIndex":100},
 {"ID":"bb","Node":"srv-2","Address":"10.0.0.2:8300","ProtocolVersion":"3","Voter":true,"LastIndex":99},
 {"ID":"c","Node":"(unknown)","Address":"10.0.0.3:8300","ProtocolVersion":"3","LastIndex":0},
 {"ID":"d","Node":"srv-4","Address":"10.0.0.4:8300","ProtocolVersion":"3","Voter":true,"LastIndex":101}]}`

func TestRaftCommands(t *testing.T) {
	runCommandCases(t, []commandCase{
		{name: "servers", line: "operator raft list-peers", words: 3, responses: map[string]clitest.Response{"GET /v1/operator/raft/configuration": {Body: raftAnswer}},
			want: clitest.Want{Out: clitest.Lines(
				"Node       ID    Address        State     Voter  RaftProtocol  Commit Index  Trails Leader By",
				"srv-1      aaaa  10.0.0.1:8300  leader    true   3             100           -",
				"srv-2      bb    10.0.0.2:8300  follower  true   3             99            1 commit",
				"(unknown)  c     10.0.0.3:8300  follower  false  3             0             100 commits",
				"srv-4      d     10.0.0.4:8300  follower  true   3             101           0 commits",
			)}},
		{name: "servers without a leader", line: "operator raft list-peers -stale -datacenter=dc2", words: 3,
			responses: map[string]clitest.Response{"GET /v1/operator/raft/configuration?dc=dc2&stale=": {Body: strings.Replace(raftAnswer, `"Leader":true`, `"Leader":false`, 1)}},
			want: clitest.Want{Out: clitest.Lines(
				"Node       ID    Address        State     Voter  RaftProtocol  Commit Index  Trails Leader By",
				"srv-1      aaaa  10.0.0.1:8300  follower  true   3             100           unknown",
				"srv-2      bb    10.0.0.2:8300  follower  true   3             99            unknown",
				"(unknown)  c     10.0.0.3:8300  follower  false  3             0             unknown",
				"srv-4      d     10.0.0.4:8300  follower  true   3             101           unknown",
			)}},
		{name: "servers as a follower knows them", line: "operator raft list-peers -stale", words: 3,
			responses: map[string]clitest.Response{"GET /v1/operator/raft/configuration?stale=": {Body: strings.Replace(raftAnswer, `"LastIndex":100`, `"LastIndex":0`, 1)}},
			want: clitest.Want{Out: clitest.Lines(
				"Node       ID    Address        State     Voter  RaftProtocol  Commit Index  Trails Leader By",
				"srv-1      aaaa  10.0.0.1:8300  leader    true   3             0             -",
				"srv-2      bb    10.0.0.2:8300  follower  true   3             99            unknown",
				"(unknown)  c     10.0.0.3:8300  follower  false  3             0             unknown",
				"srv-4      d     10.0.0.4:8300  follower  true   3             101           unknown",
			)}},
		{name: "servers of which some do not run", line: "operator raft list-peers -stale", words: 3,
			responses: map[string]clitest.Response{
				"GET /v1/operator/raft/configuration?stale=": {Body: `{"Servers":[{"ID":"a","Node":"srv-1","Address":"10.0.0.1:8300","ProtocolVersion":"3","Voter":true},
 {"ID":"b","Node":"srv-2","Address":"10.0.0.2:8300","ProtocolVersion":"3","Voter":true},{"ID":"c","Node":"(unknown)","Address":"10.0.0.3:8300","ProtocolVersion":"3"}]}`},
				"GET /v1/agent/members": {Body: `[{"Name":"srv-1","Tags":{"id":"a"},"Status":1},{"Name":"srv-2","Tags":{"id":"b"},"Status":4},{"Name":"web","Tags":{"id":"w"},"Status":4}]`}},
			want: clitest.Want{Err: "Warning: the agent reports that these servers are not alive: srv-2 (failed), c (not a member)\n", Out: clitest.Lines(
				"Node       ID  Address        State     Voter  RaftProtocol  Commit Index  Trails Leader By",
				"srv-1      a   10.0.0.1:8300  follower  true   3             0             unknown",
				"srv-2      b   10.0.0.2:8300  follower  true   3             0             unknown",
				"(unknown)  c   10.0.0.3:8300  follower  false  3             0             unknown",
			)}},
		{name: "servers of another datacenter", line: "operator raft list-peers -datacenter=dc2", words: 3,
			responses: map[string]clitest.Response{
				"GET /v1/operator/raft/configuration?dc=dc2": {Body: `{"Servers":[{"ID":"a","Node":"srv-1","Address":"10.0.0.1:8300","ProtocolVersion":"3","Voter":true}]}`},
				"GET /v1/agent/members?dc=dc2":               {Body: `[{"Name":"web","Tags":{"id":"w","dc":"dc1"},"Status":1}]`}},
			want: clitest.Want{Out: clitest.Lines(
				"Node   ID  Address        State     Voter  RaftProtocol  Commit Index  Trails Leader By",
				"srv-1  a   10.0.0.1:8300  follower  true   3             0             unknown",
			)}},
		{name: "servers of the agent's datacenter by name", line: "operator raft list-peers -datacenter=dc1", words: 3,
			responses: map[string]clitest.Response{
				"GET /v1/operator/raft/configuration?dc=dc1": {Body: `{"Servers":[{"ID":"a","Node":"srv-1","Address":"10.0.0.1:8300","ProtocolVersion":"3","Voter":true}]}`},
				"GET /v1/agent/members?dc=dc1":               {Body: `[{"Name":"web","Tags":{"id":"w","dc":"dc1"},"Status":1}]`}},
			want: clitest.Want{Err: "not alive: a (not a member)", Out: clitest.Lines(
				"Node   ID  Address        State     Voter  RaftProtocol  Commit Index  Trails Leader By",
				"srv-1  a   10.0.0.1:8300  follower  true   3             0             unknown",
			)}},
		{name: "what to do without a leader", line: "operator raft list-peers", words: 3,
			responses: map[string]clitest.Response{"GET /v1/operator/raft/configuration": {Status: 500, Body: "No cluster leader"}},
			want:      clitest.Want{Err: `"muster operator raft list-peers -stale" shows the voters`, Code: 1}},
		{name: "what to do without any server", line: "operator raft list-peers -stale", words: 3,
			responses: map[string]clitest.Response{"GET /v1/operator/raft/configuration?stale=": {Status: 500, Body: "No cluster leader"}},
			want:      clitest.Want{Err: "(No cluster leader)\n" + noServerAdvice, Code: 1}},
		{name: "servers that nobody tells", line: "operator raft list-peers", words: 3,
			responses: map[string]clitest.Response{"GET /v1/operator/raft/configuration": {Status: 500, Body: "No cluster leader"}},
			want:      clitest.Want{Err: "cannot list the servers: Unexpected response code: 500 (No cluster leader)", Code: 1}},

		{name: "remove by address", line: "operator raft remove-peer -address=10.0.0.3:8300", words: 3,
			responses: map[string]clitest.Response{"DELETE /v1/operator/raft/peer?address=10.0.0.3%3A8300": {}},
			want:      clitest.Want{Out: "Removed peer with address \"10.0.0.3:8300\"\n"}},
		{name: "remove by ID", line: "operator raft remove-peer -id=c", words: 3,
			responses: map[string]clitest.Response{"DELETE /v1/operator/raft/peer?id=c": {}},
			want:      clitest.Want{Out: "Removed peer with id \"c\"\n"}},
		{name: "remove a stranger", line: "operator raft remove-peer -id=x", words: 3,
			responses: map[string]clitest.Response{"DELETE /v1/operator/raft/peer?id=x": {Status: 500, Body: `id "x" was not found in the Raft configuration`}},
			want:      clitest.Want{Err: `cannot remove the server with id "x": Unexpected response code: 500 (id "x" was not found`, Code: 1}},
		{name: "remove nobody", line: "operator raft remove-peer", words: 3, requested: []string{}, want: clitest.Want{Err: "exactly one of -id and -address", Code: 1}},
		{name: "remove by both", line: "operator raft remove-peer -id=c -address=x", words: 3, requested: []string{}, want: clitest.Want{Err: "exactly one of -id and -address", Code: 1}},

		{name: "hand over", line: "operator raft transfer-leader", words: 3,
			responses: map[string]clitest.Response{"POST /v1/operator/raft/transfer-leader": {Body: `{"Success":true}`}}, want: clitest.Want{Out: "Success\n"}},
		{name: "hand over to one", line: "operator raft transfer-leader -id=bb", words: 3,
			responses: map[string]clitest.Response{"POST /v1/operator/raft/transfer-leader?id=bb": {Body: `{"Success":true}`}}, want: clitest.Want{Out: "Success\n"}},
		{name: "hand over to a stranger", line: "operator raft transfer-leader -id=x", words: 3,
			responses: map[string]clitest.Response{"POST /v1/operator/raft/transfer-leader?id=x": {Status: 500, Body: "Could not find address for server id x"},
				"GET /v1/operator/raft/configuration": {Body: raftAnswer}},
			want: clitest.Want{Err: "Could not find address for server id x). The voters are aaaa (srv-1), bb (srv-2), d (srv-4)", Code: 1}},
		{name: "hand over in vain", line: "operator raft transfer-leader", words: 3,
			responses: map[string]clitest.Response{"POST /v1/operator/raft/transfer-leader": {Body: `{"Success":false}`}}, want: clitest.Want{Err: "cannot transfer leadership: the leader reported a failure", Code: 1}},
		{name: "hand over to nobody", line: "operator raft transfer-leader", words: 3,
			responses: map[string]clitest.Response{"POST /v1/operator/raft/transfer-leader": {Status: 500, Body: "cannot find peer"}}, want: clitest.Want{Err: "(cannot find peer)", Code: 1}},
	})
}

const (
	autopilotAnswer = `{"CleanupDeadServers":true,"LastContactThreshold":"200ms","MaxTrailingLogs":250,"MinQuorum":0,
 "ServerStabilizationTime":"10s","RedundancyZoneTag":"","DisableUpgradeMigration":false,"UpgradeVersionTag":"","CreateIndex":4,"ModifyIndex":6}`
	autopilotState = `{"Healthy":false,"FailureTolerance":1,"OptimisticFailureTolerance":2,"Leader":"a","Voters":["a"],"Servers":{
 "b":{"ID":"b","Name":"n2","Address":"10.0.0.2:8300","NodeStatus":"failed","Version":"1.21.4","LastContact":"1.5s","LastTerm":1,"LastIndex":9,
  "Healthy":false,"Reason":"its gossip status is failed","StableSince":"2024-05-06T06:08:09Z","ReadReplica":false,"Status":"non-voter","Meta":{},"NodeType":"voter"},
 "a":{"ID":"a","Name":"n1","Address":"10.0.0.1:8300","NodeStatus":"alive","Version":"1.21.4","LastContact":"0s","LastTerm":2,"LastIndex":10,
  "Healthy":true,"StableSince":"2024-05-06T06:08:09Z","ReadReplica":false,"Status":"leader","Meta":{"rack":"r1","a":"b"},"NodeType":"voter"}}}`
)

func TestAutopilotCommands(t *testing.T) {
	read := map[string]clitest.Response{"GET /v1/operator/autopilot/configuration": {Body: autopilotAnswer}}
	runCommandCases(t, []commandCase{
		{name: "configuration", line: "operator autopilot get-config", words: 3, responses: read, want: clitest.Want{Out: clitest.Lines(
			"CleanupDeadServers = true", "LastContactThreshold = 200ms", "MaxTrailingLogs = 250", "MinQuorum = 0", "ServerStabilizationTime = 10s",
			`RedundancyZoneTag = ""`, "DisableUpgradeMigration = false", `UpgradeVersionTag = ""`)}},
		{name: "change of nothing", line: "operator autopilot set-config", words: 3, responses: read,
			want: clitest.Want{Err: "nothing to change", Code: 1}},
		{name: "change to a negative time", line: "operator autopilot set-config -last-contact-threshold=-1s", words: 3, requested: []string{},
			want: clitest.Want{Err: "must not be negative", Code: 1}},
		{name: "change that another one came before", line: "operator autopilot set-config -min-quorum=3", words: 3,
			responses: map[string]clitest.Response{"GET /v1/operator/autopilot/configuration": {Body: autopilotAnswer}, "PUT /v1/operator/autopilot/configuration?cas=6": {Body: "false"}},
			want:      clitest.Want{Err: "modified concurrently", Code: 1}},
		{name: "state", line: "operator autopilot state", words: 3, responses: map[string]clitest.Response{"GET /v1/operator/autopilot/state": {Body: autopilotState}},
			want: clitest.Want{Out: clitest.Lines(
				"Healthy:                      false",
				"Failure Tolerance:            1",
				"Optimistic Failure Tolerance: 2",
				"Leader:                       a",
				"Voters:",
				"   a",
				"Servers:",
				"   a",
				"      Name:            n1",
				"      Address:         10.0.0.1:8300",
				"      Version:         1.21.4",
				"      Status:          leader",
				"      Node Type:       voter",
				"      Node Status:     alive",
				"      Healthy:         true",
				"      Last Contact:    0s",
				"      Last Term:       2",
				"      Last Index:      10",
				"      Meta",
				`         "a": "b"`,
				`         "rack": "r1"`,
				"   b",
				"      Name:            n2",
				"      Address:         10.0.0.2:8300",
				"      Version:         1.21.4",
				"      Status:          non-voter",
				"      Node Type:       voter",
				"      Node Status:     failed",
				"      Healthy:         false",
				"      Last Contact:    1.5s",
				"      Last Term:       1",
				"      Last Index:      9",
				"      Reason:          its gossip status is failed",
			)}},
		{name: "state in an unknown form", line: "operator autopilot state -format=xml", words: 3, requested: []string{}, want: clitest.Want{Err: `not "xml"`, Code: 1}},
	})
}

// set-config changes only the settings that are given as flags, and writes them with check-and-set.
func TestAutopilotSetConfig(t *testing.T) {
	stub := clitest.NewAgent(t, map[string]clitest.Response{
		"GET /v1/operator/autopilot/configuration":       {Body: autopilotAnswer},
		"PUT /v1/operator/autopilot/configuration?cas=6": {Body: "true"},
	})
	for _, test := range []struct{ flags, want string }{
		{"-cleanup-dead-servers=false", `{"CleanupDeadServers":false,"LastContactThreshold":"200ms","MaxTrailingLogs":250,"MinQuorum":0,"ServerStabilizationTime":"10s",` +
			`"RedundancyZoneTag":"","DisableUpgradeMigration":false,"UpgradeVersionTag":"","CreateIndex":4,"ModifyIndex":6}`},
		{"-last-contact-threshold=1s -max-trailing-logs=7 -min-quorum=3 -server-stabilization-time=5s -redundancy-zone-tag=z -disable-upgrade-migration -upgrade-version-tag=u",
			`{"CleanupDeadServers":true,"LastContactThreshold":"1s","MaxTrailingLogs":7,"MinQuorum":3,"ServerStabilizationTime":"5s",` +
				`"RedundancyZoneTag":"z","DisableUpgradeMigration":true,"UpgradeVersionTag":"u","CreateIndex":4,"ModifyIndex":6}`},
	} {
		line := append([]string{"operator", "autopilot", "set-config"}, strings.Fields(test.flags)...)
		runLine("", clitest.ConnectTo(stub, 3, line)...).Check(t, clitest.Want{Out: "Configuration updated!\n"})
		if got := strings.TrimSpace(stub.Last(t).Body); got != test.want {
			t.Errorf("%s: sent\n%s, want\n%s", test.flags, got, test.want)
		}
	}
}

// A -min-quorum above the number of voters is accepted with a warning.
func TestAutopilotSetMinQuorum(t *testing.T) {
	stub := clitest.NewAgent(t, map[string]clitest.Response{
		"GET /v1/operator/autopilot/configuration":       {Body: autopilotAnswer},
		"PUT /v1/operator/autopilot/configuration?cas=6": {Body: "true"},
		"GET /v1/operator/raft/configuration?stale=":     {Body: raftAnswer},
	})
	voters := strings.Count(raftAnswer, `"Voter":true`)
	for least, want := range map[int]string{
		voters:     "",
		voters + 1: fmt.Sprintf("Warning: -min-quorum=%d exceeds the number of voters (%d): failed servers will not be removed until more are added\n", voters+1, voters),
	} {
		line := []string{"operator", "autopilot", "set-config", fmt.Sprintf("-min-quorum=%d", least)}
		runLine("", clitest.ConnectTo(stub, 3, line)...).Check(t, clitest.Want{Out: "Configuration updated!\n", Err: want})
	}
	runLine("", clitest.ConnectTo(stub, 3, []string{"operator", "autopilot", "set-config", "-min-quorum=-1"})...).Check(t, clitest.Want{Err: "min-quorum", Code: 1})
}

func TestAutopilotStateAsJSON(t *testing.T) {
	stub := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/operator/autopilot/state": {Body: autopilotState}})
	got := runLine("", "operator", "autopilot", "state", "-format=json", "-http-addr="+stub.Address())
	state := clitest.DecodeJSON[api.AutopilotState](t, got.Out)
	if got.Code != 0 || state.Leader != "a" || state.Servers["b"].LastContact.String() != "1.5s" {
		t.Errorf("exit code %d, %s%s", got.Code, got.Out, got.Err)
	}
}

func TestUsageCommand(t *testing.T) {
	const one = `{"Services":4,"ServiceInstances":5,"BillableServiceInstances":3,"Nodes":2,"ConnectServiceInstances":{"connect-proxy":1,"connect-native":0}}`
	here := map[string]clitest.Response{"GET /v1/operator/usage": {Body: `{"Usage":{"dc1":` + one + `},"Index":7}`}}
	everywhere := map[string]clitest.Response{"GET /v1/operator/usage?global=": {Body: `{"Usage":{"dc2":` + one + `,"dc1":` + one + `}}`}}
	runCommandCases(t, []commandCase{
		{name: "here", line: "operator usage instances", words: 3, responses: here, want: clitest.Want{Out: clitest.Lines(
			"Billable Service Instances Total: 3",
			"Services    Service instances",
			"4           3",
			"",
			"Connect Service Instances Total: 1",
			"Type              Service instances",
			"connect-native    0",
			"connect-proxy     1",
		)}},
		{name: "everywhere, billable", line: "operator usage instances -all-datacenters -billable", words: 3, responses: everywhere, want: clitest.Want{Out: clitest.Lines(
			"Billable Service Instances Total: 6",
			"Datacenter    Services    Service instances",
			"dc1           4           3",
			"dc2           4           3",
			"",
			"Total         8           6",
		)}},
		{name: "everywhere, of a mesh", line: "operator usage instances -all-datacenters -connect", words: 3, responses: everywhere, want: clitest.Want{Out: clitest.Lines(
			"Connect Service Instances Total: 2",
			"Datacenter    Type              Service instances",
			"dc1           connect-native    0",
			"dc1           connect-proxy     1",
			"dc2           connect-native    0",
			"dc2           connect-proxy     1",
			"",
			"Total                           2",
		)}},
		{name: "without a right", line: "operator usage instances", words: 3,
			responses: map[string]clitest.Response{"GET /v1/operator/usage": {Status: 403, Body: "Permission denied"}}, want: clitest.Want{Err: "(Permission denied)", Code: 1}},
		{name: "everywhere, unreadable", line: "operator usage instances -all-datacenters", words: 3,
			responses: map[string]clitest.Response{"GET /v1/operator/usage?global=": {Body: "?"}}, want: clitest.Want{Err: "cannot decode the response", Code: 1}},
	})
}

func TestSilentServerHasNoStatistics(t *testing.T) {
	var out strings.Builder
	printAutopilotServer(&out, autopilotServer{LastContact: api.NewReadableDuration(0)})
	if want := "Last Contact: unknown Last Term: unknown Last Index: unknown"; !strings.Contains(strings.Join(strings.Fields(out.String()), " "), want) {
		t.Errorf("got\n%s", &out)
	}
}
