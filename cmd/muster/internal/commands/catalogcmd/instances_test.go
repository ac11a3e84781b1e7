package catalogcmd

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestCatalogInstances(t *testing.T) {
	t.Parallel()
	a := agenttest.Start(t, agenttest.Name("agent"))
	register := func(node, service string, statuses ...string) {
		var checks []string
		for i, status := range statuses {
			checks = append(checks, fmt.Sprintf(`{"CheckID": "c%d", "Status": %q}`, i, status))
		}
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": %q, "Address": "192.0.2.1", "Service": {%s}, "Checks": [%s]}`,
			node, service, strings.Join(checks, ",")))
	}
	const weights = `"Weights": {"Passing": 10, "Warning": 2}`
	register("n1", `"Service": "web", "ID": "web-1", "Port": 80, "Tags": ["v1", "blue"], `+weights, "passing")
	register("n2", `"Service": "web", "ID": "web-2", "Port": 81, "Address": "2001:db8::2", "Tags": ["v1"], `+weights, "passing", "warning")
	register("n3", `"Service": "web", "ID": "web-3", "Port": 82, "Meta": {"env": "test"}, `+weights, "critical")
	register("n4", `"Service": "web", "ID": "web-4", "SocketPath": "/run/web.sock", "Tags": ["old"]`)
	register("n5", `"Service": "web", "ID": "web-5", "Tags": ["canary"]`)
	a.Put(t, "/v1/traffic/web", `{"Weights": [{"Tag": "old", "Weight": 0}, {"Tag": "canary", "Weight": 7}]}`)
	register("n3", `"Service": "db", "Port": 5432, `+weights)
	register("n4", `"Service": "db", "Port": 5432`)
	register("n6", `"Service": "a/b ?#%", "ID": "x\u001b[2J", "Tags": ["one\ntwo"]`, "unknown", "passing")
	register("n7", `"Service": "queue"`, "unknown", "critical")
	register("n8", `"Service": "batch"`)
	runLine("", "drain", "-http-addr="+a.HTTP, "-force", "-node=n8")
	a.Put(t, "/v1/traffic/db", `{"MinHealthyPercent": 100}`)
	a.Put(t, "/v1/agent/service/register", `{"Name": "cache", "Address": "cache.example"}`)
	a.Put(t, "/v1/agent/service/maintenance/cache?enable=true", "")

	run := func(args ...string) clitest.Result {
		return runLine("Service.Port == 80", slices.Concat([]string{"catalog", "instances", "-http-addr=" + a.HTTP}, args)...)
	}
	const header = "Node  ID     Address       Status   Weight  Tags"
	first := clitest.Want{Out: clitest.Lines(header, "n1    web-1  192.0.2.1:80  passing  10      v1,blue")}
	for _, test := range []struct {
		name string
		args []string
		want clitest.Want
	}{
		{"all", []string{"web"}, clitest.Want{Out: clitest.Lines(
			"Node  ID     Address           Status    Weight  Tags",
			"n1    web-1  192.0.2.1:80      passing   10      v1,blue",
			"n2    web-2  [2001:db8::2]:81  warning   2       v1",
			"n3    web-3  192.0.2.1:82      critical  0",
			"n4    web-4  /run/web.sock     excluded  0       old",
			"n5    web-5  192.0.2.1         passing   7       canary",
		)}},
		{"all of several tags", []string{"web", "-tag=v1", "-tag=blue"}, first},
		{"passing", []string{"-passing", "-tag=v1", "web"}, first},
		{"filter from standard input", []string{"-filter=-", "-stale", "WEB"}, first},
		{"failing open", []string{"db"}, clitest.Want{Out: clitest.Lines(
			"Node  ID  Address         Status                Weight  Tags",
			"n3    db  192.0.2.1:5432  critical, fails open  10",
			"n4    db  192.0.2.1:5432  passing               1",
		)}},
		{"drained", []string{"batch"}, clitest.Want{Out: clitest.Lines(
			"Node  ID     Address    Status   Weight  Tags",
			"n8    batch  192.0.2.1  drained  0",
		)}},
		{"maintenance", []string{"cache"}, clitest.Want{Out: clitest.Lines(
			"Node   ID     Address        Status       Weight  Tags",
			"agent  cache  cache.example  maintenance  0",
		)}},
		{"a critical check beside an unknown one", []string{"queue"}, clitest.Want{Out: clitest.Lines(
			"Node  ID     Address    Status    Weight  Tags",
			"n7    queue  192.0.2.1  critical  0",
		)}},
		{"special characters", []string{"a/b ?#%"}, clitest.Want{Out: clitest.Lines(
			`Node  ID        Address    Status   Weight  Tags`,
			`n6    x\x1b[2J  192.0.2.1  unknown  1       one\ntwo`,
		)}},
		{"no match", []string{"-tag=v9", "web"}, clitest.Want{Err: `No instance of "web" matches.`}},
		{"misspelled", []string{"wbe"}, clitest.Want{Err: "The service \"wbe\" is unknown: no instance of it was found.\nDid you mean \"web\"?"}},
		{"unknown with a selector", []string{"-passing", "-format=json", "mail"}, clitest.Want{Out: "[]\n", Err: `The service "mail" is unknown`}},
		{"a DNS name", []string{"web.service.consul"}, clitest.Want{Err: `Did you mean "web"?`}},
		{"empty name", []string{""}, clitest.Want{Err: "the name of the service is empty", Code: 1}},
		{"invalid filter", []string{"-filter=Colour == red", "web"}, clitest.Want{Err: "Colour", Code: 1}},
		{"unknown datacenter", []string{"-datacenter=east", "web"}, clitest.Want{Err: `cannot list the instances of "web"`, Code: 1}},
	} {
		t.Run(test.name, func(t *testing.T) { run(test.args...).Check(t, test.want) })
	}

	var listed []struct {
		Service struct{ ID string }
		Drained bool
	}
	got := run("-format=json", "-tag=old", "web")
	if err := json.Unmarshal([]byte(got.Out), &listed); err != nil || len(listed) != 1 || listed[0].Service.ID != "web-4" || !listed[0].Drained {
		t.Errorf("got %+v (%v), want the drained instance web-4 as JSON", got, err)
	}
}

func TestCatalogInstancesPrintsAllFieldsAsJSON(t *testing.T) {
	stub := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/health/service/web": {Body: `[{"Checks": [{"Interval": "7s"}]}]`}})
	got := runLine("", "catalog", "instances", "-http-addr="+stub.Address(), "-format=json", "web")
	if got.Code != 0 || !strings.Contains(got.Out, `"Interval": "7s"`) {
		t.Errorf("got %+v, want the field Interval, which the client library's types lack", got)
	}
}

func TestCatalogInstancesDoesNotCallAHiddenServiceUnknown(t *testing.T) {
	stub := clitest.NewAgent(t, map[string]clitest.Response{
		"GET /v1/health/service/web": {Header: http.Header{"X-Consul-Results-Filtered-By-Acls": {"true"}}, Body: "[]"},
	})
	runLine("", "catalog", "instances", "-http-addr="+stub.Address(), "-token=t", "web").
		Check(t, clitest.Want{Err: "No instance of \"web\" is visible.\nACLs hide some results"})
}

func TestCatalogInstancesAllowsStaleReads(t *testing.T) {
	stub := clitest.NewAgent(t, map[string]clitest.Response{
		"GET /v1/health/service/web?dc=east&stale=": {Body: `[{"Node": {"Node": "n1"}, "Service": {"ID": "web-1"}}]`},
	})
	got := runLine("", "catalog", "instances", "-http-addr="+stub.Address(), "-stale", "-datacenter=east", "web")
	if got.Code != 0 || !strings.Contains(got.Out, "web-1") {
		t.Errorf("got %+v, want the instance web-1", got)
	}
}

func TestNoCommandShowsAnUnknownStatusAsPassing(t *testing.T) {
	t.Parallel()
	a := agenttest.Start(t)
	for _, status := range []string{"critical", "Passing"} {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": "storage", "Address": "192.0.2.9", "Service": {"Service": "files"},
			"Check": {"CheckID": "disk", "Name": "disk", "ServiceID": "files", "Status": %q}}`, status))
	}
	a.Put(t, "/v1/traffic/files", `{"MinHealthyPercent": 1}`)
	for line, want := range map[string]string{
		"catalog instances files": " unknown ",
		"traffic show files":      " unknown ",
		"why files":               `is in the unknown status "Passing"`,
		"status":                  `has the unknown status "Passing" from check "disk"`,
	} {
		got := runLine("", append(strings.Fields(line), "-http-addr="+a.HTTP)...)
		if !strings.Contains(got.Out, want) || strings.Contains(got.Out, "passed check") || strings.Contains(got.Out, "Nothing needs attention") {
			t.Errorf("%s: got %+v, want %s", line, got, want)
		}
	}
}
