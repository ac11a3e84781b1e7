package catalogcmd

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/health"
)

func TestTraffic(t *testing.T) {
	t.Parallel()
	a := agenttest.Start(t, agenttest.Name("agent")) // on the agent's own node, anti-entropy would remove the test's instances
	run := func(line string) clitest.Result {
		return runLine("\ufeff{\"MinHealthyPercent\": 20}\r\n", slices.Insert(strings.Fields("traffic "+line), 2, "-http-addr="+a.HTTP)...)
	}
	for i, status := range []string{"passing", "passing", "critical"} {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(
			`{"Node": "n%d", "Address": "10.0.0.1", "Service": {"Service": "web", "Tags": ["t%[1]d"]}, "Check": {"CheckID": "up", "Status": %q}}`, i, status))
	}
	for _, step := range []struct {
		line, want string
		code       int
	}{
		{"show web", "No rules: instances have their registered weights. Node ID Status Weight Share n0 web passing 1 50.0%", 0},
		{"set -tag=t0 -weight=5 web", "Warning: the rule -tag=t0 gives its instances 83.3% of the traffic, not 5%.", 0},
		{"set -tag=new -weight=5 web", "-tag=new would give one instance 45.5%", 0},
		{"set -tag=t0 -percent=5 web", "Status Share n0 web passing 5.0% (was 83.3%) n1 web passing 95.0% (was 16.7%)", 0},
		{"set -dry-run -node=n0 -weight=3 web", `not changed. Warning: the rule -tag=new matches none of these instances. Warning: The 5% rule for tag "t0" no longer applies`, 0},
		{"set -dry-run -tag=t0 -weight=0 web", "Warning: -weight replaces the percentage of the rule -tag=t0.", 0},
		{"unset -dry-run -tag=t0 web", "from 5.0% to 50.0%", 0},
		{"delete -dry-run web", "50.0% (was 5.0%)", 0},
		{"set -dry-run web {}", "50.0% (was 5.0%)", 0},
		{"show web", "n0 web passing 5.0% n1", 0},
		{"set -tag=t1 -percent=96 web", "101", 1},
		{"set -tag=t1 -percent=1 -weight=1 web", "-percent", 1},
		{"set -tag=t0 -percent=0 web", "n0 web passing 0 excluded", 0},
		{"delete web", "Deleted", 0},
		{"set -prefer-zone -max-overload-percent=20 web", "up to an overload of 20%", 0},
		{"set -max-overload-percent=1001 web", "from 0 to 1000", 1},
		{"set -prefer-zone=false web", "No rules", 0},
		{"list -format=json", "[]", 0},
		{"set -weight-meta=weight -weight-tag=w= web", `key "weight". Publishes weights in tags with the prefix "w="`, 0},
		{"set -weight-meta=a/b web", "WeightMeta must be", 1},
		{"set -weight-tag= web", `key "weight". Node`, 0},
		{"show web", `key "weight". Node`, 0},
		{"set -weight-meta= web", "No rules", 0},
		{"list -format=json", "[]", 0},
		{`set web {"Weights":[{"Tag":"t0"}]}`, "Weight is required", 1},
		{"set web null", "must be a JSON object", 1},
		{"set -all -weight=95 web", "-all 95 3", 0},
		{"set -node=n0 -weight=5 web", "n0 web passing 5 5.0% (was 50.0%) n1 web passing 95 95.0% (was 50.0%) n2 web critical 0 0.0%", 0},
		{"set -tag=t0 -weight=7 web", "-node=n0 5 1 -tag=t0 7 0 -all 95 2", 0},
		{"set -tag=T0 -weight=0 web", "-tag=T0 0 1 -node=n0 5 0 -all 95 2 Node ID Status Weight Share n0 web passing 0 excluded", 0},
		{"set -min-healthy-percent=60 web", "n2 web critical 95 50.0%", 0},
		{"list", "web 3 60 true", 0},
		{"set -all -weight=0 web", "Warning: no instance of web receives traffic", 0},
		{"unset -tag=t0 web", "n0 web passing 5 100.0%", 0},
		{"unset -tag=t0 web", "has no rule for -tag=t0", 1},
		{"set web -", "registered weights. Fails open if fewer than 20%", 0},
		{"set -min-healthy-percent=0 web", "No rules", 0},
		{"list -format=json", "[]", 0},
		{"set -all -weight=1 typo", "Warning: typo has no instances", 0},
		{"delete typo", "Deleted", 0},
		{"delete typo", "typo has no traffic policy", 0},
		{"set -id=WEB -weight=0 web", "Warning: the rule -id=WEB matches none", 0},
		{`set web {"Weights":[{"Weight":5},{"Tag":"t0","Weight":0}]}`, "Warning: the rule -tag=t0 does not exclude", 0},
		{"set web \xff\xfe{\x00}\x00", "No rules", 0},
		{"delete web", "traffic policy", 0},
		{"set -weight=0 web", "select instances", 1},
		{"set -node=n0 -id= -weight=0 web", "not be empty", 1},
		{"set -all -weight=65536 web", "from 0 to 65535", 1},
		{"set -tag=a web", "require -weight", 1},
		{"set -all web -wieght=1", "neither DATA nor a flag", 1},
		{"set web", "specify either DATA", 1},
		{`set web {"MinHealthyPercent":101}`, "MinHealthyPercent must be", 1},
		{"list -format=json", "[]", 0},
	} {
		if got := run(step.line); got.Code != step.code || !strings.Contains(strings.Join(strings.Fields(got.Out+got.Err), " "), step.want) {
			t.Errorf("%s: got %+v, want code %d and %q", step.line, got, step.code, step.want)
		}
	}

	if got := run("set -tag=t0 -percent=50 web"); !strings.Contains(got.Err, "resolve web.weighted.consul") || !strings.Contains(got.Err, "clients that ignore weights") {
		t.Errorf("the first rule has no hints: %+v", got)
	}
	if got := run("set -tag=t0 -percent=5 web"); got.Code != 0 || strings.Contains(got.Err, "Hint:") {
		t.Errorf("a later change repeats the hints: %+v", got)
	}
	if got := runLine("", "why", "-http-addr="+a.HTTP, "-node=n2", "web"); !strings.Contains(got.Out, "is critical") || strings.Contains(got.Out, "percentages do not assign") {
		t.Errorf("why gives a share to an unavailable instance: %+v", got)
	}
	run("delete web")

	var writers sync.WaitGroup
	for i := range 8 {
		writers.Go(func() { run(fmt.Sprintf("set -id=other-%d -weight=0 -min-healthy-percent=100 web", i)) })
	}
	writers.Wait()
	shown := run("show -format=json web")
	if shown.Code != 0 {
		t.Fatalf("got %+v", shown)
	}
	if p := clitest.DecodeJSON[health.TrafficPolicy](t, shown.Out); len(p.Weights) != 8 {
		t.Errorf("concurrent edits left %v, want 8 rules", p.Weights)
	}
	if got := runLine("", "why", "-http-addr="+a.HTTP, "web"); !strings.Contains(got.Out, "FAILING OPEN") || !strings.Contains(got.Out, "is critical") {
		t.Errorf("why does not report failing open and its cause: %+v", got)
	}
}

func TestWhyDescribesChangesOfTheTrafficPolicy(t *testing.T) {
	t.Parallel()
	a := agenttest.Start(t)
	a.Put(t, "/v1/agent/service/register", `{"Name": "web", "Tags": ["v2"]}`)
	for _, step := range []struct{ rules, want string }{
		{`{"Tag": "v2", "Percent": 10}`, ": the traffic policy gave it 10%, "},
		{`{"Tag": "v2", "Weight": 5}`, ": the traffic policy gave it weight 5 instead of 10%, "},
		{`{"Tag": "v1", "Weight": 5}`, ": the traffic policy stopped giving it weight 5, "},
	} {
		a.Put(t, "/v1/traffic/web", `{"Weights": [`+step.rules+`]}`)
		if got := runLine("", "why", "-all", "-http-addr="+a.HTTP, "web"); !strings.Contains(got.Out, step.want) {
			t.Errorf("after the rule %s: got %+v, want %q", step.rules, got, step.want)
		}
	}
}
