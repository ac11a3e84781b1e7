package catalogcmd

import (
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

const nodesAnswer = `[
 {"ID":"0f2a3c4d-0000-4000-8000-000000000001","Node":"srv-1","Address":"10.0.0.1","Datacenter":"dc1",
  "TaggedAddresses":{"wan":"10.0.0.1","lan":"10.0.0.1"},"Meta":{"rack":"r1","consul-version":"1.21.4"}},
 {"ID":"","Node":"external","Address":"192.0.2.1","Datacenter":"dc1","TaggedAddresses":null,"Meta":null}
]`

func TestCatalog(t *testing.T) {
	nodes := map[string]clitest.Response{"GET /v1/catalog/nodes": {Body: nodesAnswer}}
	for _, test := range []struct {
		name      string
		line      string
		words     int // number of words in the command's name, before its flags
		stdin     string
		responses map[string]clitest.Response
		want      clitest.Want
	}{
		{name: "datacenters", line: "catalog datacenters", words: 2,
			responses: map[string]clitest.Response{"GET /v1/catalog/datacenters": {Body: `["dc1","dc2"]`}},
			want:      clitest.Want{Out: clitest.Lines("dc1", "dc2")}},
		{name: "nodes", line: "catalog nodes", words: 2, responses: nodes, want: clitest.Want{Out: clitest.Lines(
			"Node      ID        Address    DC",
			"srv-1     0f2a3c4d  10.0.0.1   dc1",
			"external            192.0.2.1  dc1",
		)}},
		{name: "nodes in detail", line: "catalog nodes -detailed", words: 2, responses: nodes, want: clitest.Want{Out: clitest.Lines(
			"Node      ID                                    Address    DC   TaggedAddresses             Meta",
			"srv-1     0f2a3c4d-0000-4000-8000-000000000001  10.0.0.1   dc1  lan=10.0.0.1, wan=10.0.0.1  consul-version=1.21.4, rack=r1",
			"external                                        192.0.2.1  dc1",
		)}},
		{name: "no nodes", line: "catalog nodes -node-meta=rack=r9 -near=_agent -filter=-", words: 2, stdin: "Node == x",
			responses: map[string]clitest.Response{"GET /v1/catalog/nodes?filter=Node+%3D%3D+x&near=_agent&node-meta=rack%3Ar9": {Body: "[]"}},
			want:      clitest.Want{Err: "No node matches."}},
		{name: "nodes of a service, each once", line: "catalog nodes -service=web", words: 2,
			responses: map[string]clitest.Response{"GET /v1/catalog/service/web": {Body: `[
			  {"ID":"aa-bb","Node":"n1","Address":"10.0.0.1","Datacenter":"dc1","ServiceID":"w1"},
			  {"ID":"aa-bb","Node":"n1","Address":"10.0.0.1","Datacenter":"dc1","ServiceID":"w2"}]`}},
			want: clitest.Want{Out: clitest.Lines("Node  ID  Address   DC", "n1    aa  10.0.0.1  dc1")}},
		{name: "node metadata that is no pair", line: "catalog nodes -node-meta=rack", words: 2,
			want: clitest.Want{Err: `"rack" is not of the form key=value`, Code: 1}},

		{name: "services", line: "catalog services", words: 2,
			responses: map[string]clitest.Response{"GET /v1/catalog/services": {Body: `{"web":["v2","v1"],"consul":[]}`}},
			want:      clitest.Want{Out: clitest.Lines("consul", "web")}},
		{name: "services with tags", line: "catalog services -tags", words: 2,
			responses: map[string]clitest.Response{"GET /v1/catalog/services": {Body: `{"web":["v2","v1"],"consul":[]}`}},
			want:      clitest.Want{Out: clitest.Lines("consul", "web         v1,v2")}},
		{name: "services of a node", line: "catalog services -node=n1 -tags", words: 2,
			responses: map[string]clitest.Response{"GET /v1/catalog/node/n1": {Body: `{"Node":{"Node":"n1"},"Services":{
			  "w1":{"ID":"w1","Service":"web","Tags":["v1","x"]},"w2":{"ID":"w2","Service":"web","Tags":["v1"]}}}`}},
			want: clitest.Want{Out: clitest.Lines("web      v1,x")}},
		{name: "services of a missing node", line: "catalog services -node=n1", words: 2,
			responses: map[string]clitest.Response{"GET /v1/catalog/node/n1": {Body: "null"}},
			want:      clitest.Want{Err: "No service matches."}},

		{name: "nodes without a server", line: "catalog nodes", words: 2,
			responses: map[string]clitest.Response{"GET /v1/catalog/nodes": {Status: 500, Body: "No known Consul servers"}},
			want:      clitest.Want{Err: "muster join ADDRESS", Code: 1}},
	} {
		t.Run(test.name, func(t *testing.T) {
			stub := clitest.NewAgent(t, test.responses)
			runLine(test.stdin, clitest.ConnectTo(stub, test.words, strings.Fields(test.line))...).Check(t, test.want)
		})
	}
}
