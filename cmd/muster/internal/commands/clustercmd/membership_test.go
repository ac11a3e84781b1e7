package clustercmd

import (
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

// commandCase is a command line run against a stub agent.
type commandCase struct {
	name      string
	line      string
	words     int // the number of words in the command's name
	responses map[string]clitest.Response
	requested []string // expected requests; nil skips the check
	want      clitest.Want
}

func runCommandCases(t *testing.T, cases []commandCase) {
	t.Helper()
	for _, test := range cases {
		t.Run(test.name, func(t *testing.T) {
			stub := clitest.NewAgent(t, test.responses)
			runLine("", clitest.ConnectTo(stub, test.words, strings.Fields(test.line))...).Check(t, test.want)
			if got := stub.Lines(); test.requested != nil && !slices.Equal(got, test.requested) {
				t.Errorf("the agent was asked %q, want %q", got, test.requested)
			}
		})
	}
}

func TestMembershipCommands(t *testing.T) {
	const refused = "1 error occurred:\n\t* Failed to join 10.0.0.9: connection refused\n\n"
	runCommandCases(t, []commandCase{
		{name: "join", line: "join 10.0.0.1 [fd00::1]:8301", words: 1,
			responses: map[string]clitest.Response{"PUT /v1/agent/join/10.0.0.1": {}, "PUT /v1/agent/join/%5Bfd00::1%5D:8301": {}},
			want:      clitest.Want{Out: "Successfully joined cluster by contacting 2 nodes.\n"}},
		{name: "join another datacenter", line: "join -wan 10.0.0.1", words: 1,
			responses: map[string]clitest.Response{"PUT /v1/agent/join/10.0.0.1?wan=1": {}},
			want:      clitest.Want{Out: "Successfully joined cluster by contacting 1 nodes.\n"}},
		{name: "join where one of two answers", line: "join 10.0.0.9 10.0.0.1", words: 1,
			responses: map[string]clitest.Response{"PUT /v1/agent/join/10.0.0.9": {Status: 500, Body: refused}, "PUT /v1/agent/join/10.0.0.1": {}},
			want: clitest.Want{Out: "Successfully joined cluster by contacting 1 nodes.\n",
				Err: "cannot join 10.0.0.9: Unexpected response code: 500 (1 error occurred:\n\t* Failed to join 10.0.0.9: connection refused"}},
		{name: "join where nobody answers", line: "join 10.0.0.9", words: 1,
			responses: map[string]clitest.Response{"PUT /v1/agent/join/10.0.0.9": {Status: 500, Body: refused}},
			want:      clitest.Want{Err: "cannot join 10.0.0.9", Code: 1}},
		{name: "join with a flag behind the address", line: "join 10.0.0.1 -wan", words: 1,
			responses: map[string]clitest.Response{"PUT /v1/agent/join/10.0.0.1?wan=1": {}},
			want:      clitest.Want{Out: "Successfully joined cluster by contacting 1 nodes.\n"}},
		{name: "join with a mistyped flag", line: "join 10.0.0.1 -wna", words: 1,
			want: clitest.Want{Err: `"-wna" is neither an address nor a flag`, Code: 1}},
		{name: "join nobody", line: "join", words: 1, want: clitest.Want{Err: "too few arguments (expected at least 1, got 0)", Code: 1}},

		{name: "force-leave", line: "force-leave web-3", words: 1,
			responses: map[string]clitest.Response{"PUT /v1/agent/force-leave/web-3": {}}},
		{name: "force-leave and forget", line: "force-leave -prune -wan srv-1.dc2", words: 1,
			responses: map[string]clitest.Response{"PUT /v1/agent/force-leave/srv-1.dc2?prune=1&wan=1": {}}},
		{name: "force-leave of a member that lives", line: "force-leave web-3", words: 1,
			responses: map[string]clitest.Response{"PUT /v1/agent/force-leave/web-3": {},
				"GET /v1/agent/members": {Body: `[{"Name":"web-33","Addr":"10.0.0.1","Port":8301,"Status":1},{"Name":"web-3","Addr":"10.0.0.2","Port":8301,"Status":1}]`}},
			want: clitest.Want{Err: `Warning: "web-3" at 10.0.0.2:8301 is alive and remains a member. Stop it, or run "muster leave" on it.`}},
		{name: "force-leave of one that left", line: "force-leave web-3", words: 1,
			responses: map[string]clitest.Response{"PUT /v1/agent/force-leave/web-3": {},
				"GET /v1/agent/members": {Body: `[{"Name":"web-3","Addr":"10.0.0.2","Port":8301,"Status":3}]`}}},
		{name: "force-leave of a server that the quorum needs", line: "force-leave -prune s2", words: 1,
			responses: map[string]clitest.Response{"PUT /v1/agent/force-leave/s2?prune=1": {}, "GET /v1/agent/members": {Body: `[]`},
				"GET /v1/operator/raft/configuration?stale=": {Body: `{"Servers":[{"ID":"one","Node":"s1"},{"ID":"two","Node":"s2"}]}`},
				"GET /v1/operator/autopilot/state":           {Body: `{"Servers":{"two":{"Reason":"its removal is waiting"}}}`}},
			want: clitest.Want{Err: `Warning: "s2" is still in the Raft configuration: its removal is waiting`}},
		{name: "force-leave a stranger", line: "force-leave who", words: 1,
			responses: map[string]clitest.Response{"PUT /v1/agent/force-leave/who": {Status: 500, Body: "agent: No node found with name 'who'"}},
			want:      clitest.Want{Err: `cannot mark "who" as left: Unexpected response code: 500 (agent: No node found with name 'who')`, Code: 1}},
		{name: "force-leave two", line: "force-leave a b", words: 1, want: clitest.Want{Err: "too many arguments (expected 1, got 2)", Code: 1}},
	})
}
