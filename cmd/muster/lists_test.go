package main

import (
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/clitest"
)

// Members as an agent tells them, deliberately out of order.
const membersAnswer = `[
 {"Name":"web-2","Addr":"10.0.0.5","Port":8301,"Tags":{"role":"node","dc":"dc1","build":"1.21.4:abcd","vsn":"2"},"Status":4},
 {"Name":"srv-2","Addr":"10.0.0.2","Port":8301,"Tags":{"role":"consul","dc":"dc1","build":"1.21.4:abcd","vsn":"2","segment":""},"Status":1},
 {"Name":"alien","Addr":"10.0.0.9","Port":8301,"Tags":null,"Status":0},
 {"Name":"srv-1","Addr":"fd00::1","Port":8301,"Tags":{"role":"consul","dc":"dc1","build":"1.21.4","vsn":"2"},"Status":1},
 {"Name":"web-1","Addr":"10.0.0.4","Port":8301,"Tags":{"role":"node","dc":"dc1","build":"1.21.4:abcd","vsn":"2"},"Status":3}
]`

const nodesAnswer = `[
 {"ID":"0f2a3c4d-0000-4000-8000-000000000001","Node":"srv-1","Address":"10.0.0.1","Datacenter":"dc1",
  "TaggedAddresses":{"wan":"10.0.0.1","lan":"10.0.0.1"},"Meta":{"rack":"r1","consul-version":"1.21.4"}},
 {"ID":"","Node":"external","Address":"192.0.2.1","Datacenter":"dc1","TaggedAddresses":null,"Meta":null}
]`

func TestLists(t *testing.T) {
	members := map[string]clitest.Response{"GET /v1/agent/members?segment=_all": {Body: membersAnswer}}
	nodes := map[string]clitest.Response{"GET /v1/catalog/nodes": {Body: nodesAnswer}}
	for _, test := range []struct {
		name    string
		line    string
		words   int // of the command, before its flags
		stdin   string
		answers map[string]clitest.Response
		want    clitest.Want
	}{
		{name: "members", line: "members", words: 1, answers: members, want: clitest.Want{Out: clitest.Lines(
			"Node   Address         Status  Type     Build   Protocol  DC   Partition  Segment",
			"srv-1  [fd00::1]:8301  alive   server   1.21.4  2         dc1  default    <all>",
			"srv-2  10.0.0.2:8301   alive   server   1.21.4  2         dc1  default    <all>",
			"web-1  10.0.0.4:8301   left    client   1.21.4  2         dc1  default    <default>",
			"web-2  10.0.0.5:8301   failed  client   1.21.4  2         dc1  default    <default>",
			"alien  10.0.0.9:8301   none    unknown",
		)}},
		{name: "members in detail", line: "members -detailed -status=^(alive|failed)$", words: 1, answers: members, want: clitest.Want{Out: clitest.Lines(
			"Node   Address         Status  Tags",
			"srv-1  [fd00::1]:8301  alive   ap=default,build=1.21.4,dc=dc1,role=consul,segment=<all>,vsn=2",
			"srv-2  10.0.0.2:8301   alive   ap=default,build=1.21.4:abcd,dc=dc1,role=consul,segment=<all>,vsn=2",
			"web-2  10.0.0.5:8301   failed  ap=default,build=1.21.4:abcd,dc=dc1,role=node,segment=<default>,vsn=2",
		)}},
		{name: "members and who was refused", line: "members -status=alive -detailed -filter=x", words: 1, answers: map[string]clitest.Response{
			"GET /v1/agent/members?filter=x&segment=_all": {Body: `[{"Name":"a","Addr":"10.0.0.1","Port":8301,"Status":1}]`},
			"GET /v1/agent/self":                          {Body: `{"Stats":{"serf_lan":{"disputes":"two nodes\nthree nodes"}}}`},
		}, want: clitest.Want{Out: clitest.Lines("Node  Address        Status  Tags", "a     10.0.0.1:8301  alive"), Err: "Refused lately: two nodes\nRefused lately: three nodes"}},
		{name: "no member of that status", line: "members -status=leaving", words: 1, answers: members, want: clitest.Want{Code: 2}},
		{name: "status that is no expression", line: "members -status=(", words: 1, answers: members,
			want: clitest.Want{Err: "not a regular expression", Code: 1}},
		{name: "members of the other datacenters, filtered", line: "members -wan -filter=x", words: 1,
			answers: map[string]clitest.Response{"GET /v1/agent/members?filter=x&segment=&wan=1": {Body: "[]"}}, want: clitest.Want{Code: 2}},
		{name: "members without a right", line: "members", words: 1,
			answers: map[string]clitest.Response{"GET /v1/agent/members?segment=_all": {Status: 403, Body: "Permission denied"}},
			want:    clitest.Want{Err: "Permission denied", Code: 1}},

		{name: "datacenters", line: "catalog datacenters", words: 2,
			answers: map[string]clitest.Response{"GET /v1/catalog/datacenters": {Body: `["dc1","dc2"]`}},
			want:    clitest.Want{Out: clitest.Lines("dc1", "dc2")}},
		{name: "nodes", line: "catalog nodes", words: 2, answers: nodes, want: clitest.Want{Out: clitest.Lines(
			"Node      ID        Address    DC",
			"srv-1     0f2a3c4d  10.0.0.1   dc1",
			"external            192.0.2.1  dc1",
		)}},
		{name: "nodes in detail", line: "catalog nodes -detailed", words: 2, answers: nodes, want: clitest.Want{Out: clitest.Lines(
			"Node      ID                                    Address    DC   TaggedAddresses             Meta",
			"srv-1     0f2a3c4d-0000-4000-8000-000000000001  10.0.0.1   dc1  lan=10.0.0.1, wan=10.0.0.1  consul-version=1.21.4, rack=r1",
			"external                                        192.0.2.1  dc1",
		)}},
		{name: "no nodes", line: "catalog nodes -node-meta=rack=r9 -near=_agent -filter=-", words: 2, stdin: "Node == x",
			answers: map[string]clitest.Response{"GET /v1/catalog/nodes?filter=Node+%3D%3D+x&near=_agent&node-meta=rack%3Ar9": {Body: "[]"}},
			want:    clitest.Want{Err: "No node matches."}},
		{name: "nodes of a service, each once", line: "catalog nodes -service=web", words: 2,
			answers: map[string]clitest.Response{"GET /v1/catalog/service/web": {Body: `[
			  {"ID":"aa-bb","Node":"n1","Address":"10.0.0.1","Datacenter":"dc1","ServiceID":"w1"},
			  {"ID":"aa-bb","Node":"n1","Address":"10.0.0.1","Datacenter":"dc1","ServiceID":"w2"}]`}},
			want: clitest.Want{Out: clitest.Lines("Node  ID  Address   DC", "n1    aa  10.0.0.1  dc1")}},
		{name: "node metadata that is no pair", line: "catalog nodes -node-meta=rack", words: 2,
			want: clitest.Want{Err: `"rack" is not of the form key=value`, Code: 1}},

		{name: "services", line: "catalog services", words: 2,
			answers: map[string]clitest.Response{"GET /v1/catalog/services": {Body: `{"web":["v2","v1"],"consul":[]}`}},
			want:    clitest.Want{Out: clitest.Lines("consul", "web")}},
		{name: "services with tags", line: "catalog services -tags", words: 2,
			answers: map[string]clitest.Response{"GET /v1/catalog/services": {Body: `{"web":["v2","v1"],"consul":[]}`}},
			want:    clitest.Want{Out: clitest.Lines("consul", "web         v1,v2")}},
		{name: "services of a node", line: "catalog services -node=n1 -tags", words: 2,
			answers: map[string]clitest.Response{"GET /v1/catalog/node/n1": {Body: `{"Node":{"Node":"n1"},"Services":{
			  "w1":{"ID":"w1","Service":"web","Tags":["v1","x"]},"w2":{"ID":"w2","Service":"web","Tags":["v1"]}}}`}},
			want: clitest.Want{Out: clitest.Lines("web      v1,x")}},
		{name: "services of a missing node", line: "catalog services -node=n1", words: 2,
			answers: map[string]clitest.Response{"GET /v1/catalog/node/n1": {Body: "null"}},
			want:    clitest.Want{Err: "No service matches."}},

		{name: "health with a leader", line: "health", words: 1,
			answers: map[string]clitest.Response{"GET /v1/agent/version": {Body: "{}"}, "GET /v1/status/leader": {Body: `"10.0.0.1:8300"`}},
			want:    clitest.Want{Out: clitest.Lines("The agent answers. The leader is 10.0.0.1:8300.")}},
		{name: "health without a leader", line: "health", words: 1,
			answers: map[string]clitest.Response{"GET /v1/agent/version": {Body: "{}"}, "GET /v1/status/leader": {Body: `""`}},
			want:    clitest.Want{Out: clitest.Lines("The agent answers. It knows no leader.")}},
		{name: "health that needs a leader", line: "health -leader", words: 1,
			answers: map[string]clitest.Response{"GET /v1/agent/version": {Body: "{}"}, "GET /v1/status/leader": {Body: `""`}},
			want:    clitest.Want{Err: "knows no leader", Code: 1}},
		{name: "health without a server", line: "health", words: 1,
			answers: map[string]clitest.Response{"GET /v1/agent/version": {Body: "{}"}, "GET /v1/status/leader": {Status: 500, Body: "No known Consul servers"}},
			want:    clitest.Want{Out: clitest.Lines("The agent answers. It cannot say who leads: Unexpected response code: 500 (No known Consul servers)")}},
		{name: "health that needs a leader, without a server", line: "health -leader", words: 1,
			answers: map[string]clitest.Response{"GET /v1/agent/version": {Body: "{}"}, "GET /v1/status/leader": {Status: 500, Body: "No known Consul servers"}},
			want:    clitest.Want{Err: "is not healthy: Unexpected response code: 500 (No known Consul servers)", Code: 1}},
		{name: "health of an agent in trouble", line: "health", words: 1,
			answers: map[string]clitest.Response{"GET /v1/agent/version": {Status: 500, Body: "disk"}},
			want:    clitest.Want{Err: "is not healthy", Code: 1}},
		{name: "nodes without a server", line: "catalog nodes", words: 2,
			answers: map[string]clitest.Response{"GET /v1/catalog/nodes": {Status: 500, Body: "No known Consul servers"}},
			want:    clitest.Want{Err: noServersAdvice, Code: 1}},
		{name: "health without time", line: "health -timeout=0s", words: 1,
			want: clitest.Want{Err: "must be above zero, not 0s", Code: 1}},
	} {
		t.Run(test.name, func(t *testing.T) {
			stub := clitest.NewAgent(t, test.answers)
			runLine(test.stdin, clitest.ConnectTo(stub, test.words, strings.Fields(test.line))...).Check(t, test.want)
		})
	}
}
