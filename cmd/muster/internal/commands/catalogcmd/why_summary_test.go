package catalogcmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
)

func TestWhySummarizes(t *testing.T) {
	const canary = `,"Traffic":{"Text":"a canary"},"Share":0.025`
	var instances []string
	for i, fields := range []string{"", "", canary, "", canary, `,"Warnings":["odd"]`,
		`,"Local":{"Synced":true,"Checks":[{"OutputDue":"2026-11-21T03:11:00Z"}]}`, `,"Checks":[{"Type":"bridge","Output":"a pod"},{"RunBy":"n2"}]`} {
		instances = append(instances, whyInstanceJSON(t, fmt.Sprintf(`,"ServiceID":"web-%d"%s`, i, fields)))
	}
	const want = `web: all 8 instances are available.

5 instances are available: web-0 on n1, web-1 on n1, web-3 on n1 and 2 more.

2 instances are available: web-2 on n1, web-4 on n1.
  For each of them:
  Traffic:     a canary.
  Share:       2.5% of this agent's calls.

web-5 on n1 (10.0.0.1:80) is available.
  Warning:     odd.
  Registered:  2h10m ago, at 2026-11-21 01:00:00 UTC, by 10.0.0.7:4711 via agent n1 (PUT /v1/agent/service/register).

To see each instance, add -all.

The history`
	if got := whyText(t, whyJSON(instances, nil, ""), 5); !strings.HasPrefix(got, want) {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	for _, problem := range []string{`,"Passing":{"Answered":false}`, `,"Traffic":{"FailOpen":true}`, `,"Drains":[{}]`, `,"Removal":[{"Frozen":true}]`} {
		twin := whyInstanceJSON(t, problem)
		if got := whyText(t, whyJSON([]string{twin, twin}, nil, ""), 5); strings.Count(got, "is available.") != 2 || strings.Contains(got, "-all") {
			t.Errorf("a summary hides %s:\n%s", problem, got)
		}
	}
}

func TestWhyByID(t *testing.T) {
	a := agenttest.Start(t, agenttest.Token(management), agenttest.HCL(fmt.Sprintf(
		`acl { enabled = true default_policy = "deny" tokens { initial_management = %[1]q agent = %[1]q dns = %[1]q } }`, management)))
	for _, in := range [][4]string{
		{"a", "web", "web-1", "passing"}, {"b", "web", "web-1", "passing"}, {"b", "web", "web-2", "critical"}, {"a", "web", "db", "passing"},
		{"a", "db", "main", "passing"}, {"b", "cache", "main", "passing"}, {"a", "web", `/a"b\c`, "passing"}, {"a", "web", "a`b", "passing"},
		{"a", "web", "`\\\"\\", "passing"},
	} {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node":%q,"Address":"192.0.2.1","Service":{"Service":%q,"ID":%q,"Address":"192.0.2.2"},
			"Check":{"CheckID":%[3]q,"ServiceID":%[3]q,"Status":%q}}`, in[0], in[1], in[2], in[3]))
	}
	limited := tokenWith(t, a, "limited", `service "web" { policy = "read" } service "cache" { policy = "read" } node "b" { policy = "read" }`)
	for _, c := range []struct {
		token, args string
		code        int
		want        []string
	}{
		{management, "-all db", 0, []string{"db: the only instance", "main on a", "!web"}},
		{management, "web-2", 1, []string{"web with ID web-2: this instance is unavailable", "!web-1"}},
		{management, "-format=json web-2", 1, []string{`"Service": "web"`, `"Answering": 0`, "!web-1"}},
		{management, "web-1", 0, []string{"all 2 instances", "web-1 on a (", "web-1 on b (", "!web-2"}},
		{management, "-node=B web-1", 0, []string{"web with ID web-1 on B: this instance", "!on a"}},
		{management, "-node=a web-2", 2, []string{"No instance", "No current instance on a has this ID"}},
		{management, "-node=c web-2", 2, []string{"No instance"}},
		{management, "WEB-2", 2, []string{"No instance", "For a removed instance, name its service"}},
		{management, "main", 1, []string{"2 services have an instance with this ID (cache, db)", "-node"}},
		{management, "-node=a main", 0, []string{"db with ID main on a"}},
		{management, `/a"b\c`, 0, []string{"web with ID"}},
		{management, "a`b", 0, []string{"web with ID"}},
		{management, "`\\\"\\", 0, []string{"web with ID"}},
		{limited, "main", 0, []string{"cache with ID main: this instance", "!db"}},
		{limited, "web-1", 0, []string{"this instance", "!web-1 on a"}},
		{limited, "-node=a main", 2, []string{"!db"}},
		{"", "web-2", 2, []string{"ACLs hide", "!on b"}},
		{management, "-all web", 0, []string{"web-1 on b (", "!add -all"}},
	} {
		awaitOutput(t, a, c.token, "why "+c.args, c.code, c.want...)
	}
}
