package clustercmd

import (
	"fmt"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestCommandsThatRiskTheCluster(t *testing.T) {
	// cluster returns the responses of the agent named self in a cluster of three voters. The voter
	// c is down unless healthy is set.
	cluster := func(self string, healthy bool) map[string]clitest.Response {
		return map[string]clitest.Response{
			"PUT /v1/agent/leave": {}, "PUT /v1/operator/keyring": {},
			"GET /v1/agent/self":    {Body: fmt.Sprintf(`{"Config":{"NodeName":%q,"Server":true}}`, self)},
			"GET /v1/agent/members": {Body: `[{"Name":"a","Status":1},{"Name":"c","Status":4}]`},
			"GET /v1/operator/autopilot/state": {Body: fmt.Sprintf(`{"Servers":{"1":{"ID":"1","Name":"a","Status":"leader","Healthy":true},
				"2":{"ID":"2","Name":"b","Status":"voter","Healthy":true},"3":{"ID":"3","Name":"c","Status":"voter","Healthy":%t,"Reason":"its disk is full"}}}`, healthy)},
		}
	}
	withPeers := func(peers string) map[string]clitest.Response {
		responses := cluster("a", false)
		responses["GET /v1/operator/raft/configuration"] = clitest.Response{Body: `{"Servers":[` + peers + `]}`}
		return responses
	}
	const left = "Graceful leave complete\n"
	runCommandCases(t, []commandCase{
		{name: "leave", line: "leave", words: 1, responses: cluster("a", true), want: clitest.Want{Out: left}},
		{name: "the unhealthy server leaves", line: "leave", words: 1, responses: cluster("c", false), want: clitest.Want{Out: left}},
		{name: "the unhealthy server was just removed", line: "leave", words: 1,
			responses: withPeers(`{"ID":"1"},{"ID":"2"}`), want: clitest.Want{Out: left}},
		{name: "a needed server leaves", line: "leave", words: 1, responses: withPeers(`{"ID":"1"},{"ID":"2"},{"ID":"3"}`),
			want: clitest.Want{Out: left, Err: "will lose quorum: without a, 1 of 2 voters are healthy"}},
		{name: "leave without read access", line: "leave", words: 1,
			responses: map[string]clitest.Response{"PUT /v1/agent/leave": {}}, want: clitest.Want{Out: left}},
		{name: "leave fails", line: "leave", words: 1, want: clitest.Want{Err: "cannot leave the cluster: ", Code: 1}},
		{name: "new gossip key", line: "keyring -use=k", words: 1, responses: cluster("a", false),
			want: clitest.Want{Out: "==> Changing the primary gossip key...\n", Err: "unable to rejoin: c\n"}},
		{name: "wait", line: "operator autopilot wait -timeout=0 a", words: 3, responses: cluster("a", false),
			want: clitest.Want{Err: "not safe to stop a: server c is not healthy: its disk is full", Code: 1}},
		{name: "wait is denied", line: "operator autopilot wait", words: 3,
			responses: map[string]clitest.Response{"GET /v1/operator/autopilot/state": {Status: 403}},
			requested: []string{"GET /v1/operator/autopilot/state"}, want: clitest.Want{Err: "403", Code: 1}},
	})
}
