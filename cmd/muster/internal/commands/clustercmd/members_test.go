package clustercmd

import (
	"io"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

const membersAnswer = `[
 {"Name":"web-2","Addr":"10.0.0.5","Port":8301,"Tags":{"role":"node","dc":"dc1","build":"1.21.4:abcd","vsn":"2"},"Status":4},
 {"Name":"srv-2","Addr":"10.0.0.2","Port":8301,"Tags":{"role":"consul","dc":"dc1","build":"1.21.4:abcd","vsn":"2","segment":"","muster_version":"0.4.0"},"Status":1},
 {"Name":"alien","Addr":"10.0.0.9","Port":8301,"Tags":null,"Status":0},
 {"Name":"srv-1","Addr":"fd00::1","Port":8301,"Tags":{"role":"consul","dc":"dc1","build":"1.21.4","vsn":"2"},"Status":1},
 {"Name":"web-1","Addr":"10.0.0.4","Port":8301,"Tags":{"role":"node","dc":"dc1","build":"1.21.4:abcd","vsn":"2"},"Status":3}
]`

func TestMembers(t *testing.T) {
	members := map[string]clitest.Response{"GET /v1/agent/members?segment=_all": {Body: membersAnswer}}
	runCommandCases(t, []commandCase{
		{name: "members", line: "members", words: 1, responses: members, want: clitest.Want{Out: clitest.Lines(
			"Node   Address         Status  Type     Build   Protocol  DC   Partition  Segment    Muster",
			"srv-1  [fd00::1]:8301  alive   server   1.21.4  2         dc1  default    <all>",
			"srv-2  10.0.0.2:8301   alive   server   1.21.4  2         dc1  default    <all>      0.4.0",
			"web-1  10.0.0.4:8301   left    client   1.21.4  2         dc1  default    <default>",
			"web-2  10.0.0.5:8301   failed  client   1.21.4  2         dc1  default    <default>",
			"alien  10.0.0.9:8301   none    unknown",
		)}},
		{name: "members in detail", line: "members -detailed -status=^(alive|failed)$", words: 1, responses: members, want: clitest.Want{Out: clitest.Lines(
			"Node   Address         Status  Tags",
			"srv-1  [fd00::1]:8301  alive   ap=default,build=1.21.4,dc=dc1,role=consul,segment=<all>,vsn=2",
			"srv-2  10.0.0.2:8301   alive   ap=default,build=1.21.4:abcd,dc=dc1,muster_version=0.4.0,role=consul,segment=<all>,vsn=2",
			"web-2  10.0.0.5:8301   failed  ap=default,build=1.21.4:abcd,dc=dc1,role=node,segment=<default>,vsn=2",
		)}},
		{name: "members and who was refused", line: "members -status=alive -detailed -filter=x", words: 1, responses: map[string]clitest.Response{
			"GET /v1/agent/members?filter=x&segment=_all": {Body: `[{"Name":"a","Addr":"10.0.0.1","Port":8301,"Status":1}]`},
			"GET /v1/agent/self":                          {Body: `{"Stats":{"serf_lan":{"disputes":"two nodes\nthree nodes"}}}`},
		}, want: clitest.Want{Out: clitest.Lines("Node  Address        Status  Tags", "a     10.0.0.1:8301  alive"), Err: "Recently rejected: two nodes\nRecently rejected: three nodes"}},
		{name: "no member of that status", line: "members -status=leaving", words: 1, responses: members, want: clitest.Want{Code: 2}},
		{name: "status that is no expression", line: "members -status=(", words: 1, responses: members,
			want: clitest.Want{Err: "not a regular expression", Code: 1}},
		{name: "members of the other datacenters, filtered", line: "members -wan -filter=x", words: 1,
			responses: map[string]clitest.Response{"GET /v1/agent/members?filter=x&segment=&wan=1": {Body: "[]"}}, want: clitest.Want{Code: 2}},
		{name: "members without a right", line: "members", words: 1,
			responses: map[string]clitest.Response{"GET /v1/agent/members?segment=_all": {Status: 403, Body: "Permission denied"}},
			want:      clitest.Want{Err: "Permission denied", Code: 1}},
	})
}

func TestMembersAsConsulKeepsItsColumns(t *testing.T) {
	stub := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/agent/members?segment=_all": {Body: membersAnswer}})
	var out strings.Builder
	cli.Root(Commands()).Run("consul", []string{"members", "-http-addr=" + stub.Address()}, nil, &out, io.Discard)
	if text := out.String(); !strings.Contains(text, "Segment\n") || strings.Count(text, "<all>\n") != 2 {
		t.Errorf("Segment is not the last column:\n%s", text)
	}
}
