package state

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/overview"
)

// instanceOf registers the instance SERVICE-NODE, with the check "ready".
func instanceOf(service, node string, status health.Status, output string) *health.Register {
	r := webOn(node, service+"-"+node, status)
	r.Service.Name, r.Checks[0].Name, r.Checks[0].Output = service, "ready", output
	return r
}

// checkOn writes a check of an instance or, without an ID, of a node.
func checkOn(node, instance, id string, status health.Status, text string) *health.Register {
	r := gossipOf(node, status)
	r.Checks[0] = health.Check{ID: id, ServiceID: instance, Status: status, Output: text, Notes: text}
	return r
}

func webPolicy(rules ...health.WeightRule) *health.SetTrafficPolicy {
	return &health.SetTrafficPolicy{Policy: health.TrafficPolicy{Service: "web", Weights: rules}}
}

// overviewAfter registers web on the nodes a to d and db on a and b. An hour later, it applies the commands, one
// per second. A duration among them is a pause.
func overviewAfter(t *testing.T, commands ...any) *logged {
	l := newLogged(t, today-time.Hour.Milliseconds()).run(&Begin{Cluster: ClusterID{1}})
	for _, node := range []string{"a", "b", "c", "d"} {
		l.run(gossipOf(node, health.Passing), instanceOf("web", node, health.Passing, ""))
	}
	l.run(instanceOf("db", "a", health.Passing, ""), instanceOf("db", "b", health.Passing, ""))
	l.at = today
	for _, cmd := range commands {
		if pause, ok := cmd.(time.Duration); ok {
			l.at += pause.Milliseconds()
			continue
		}
		l.at += 1000
		l.run(cmd)
	}
	return l
}

func overviewOf(v *View, hidden ...string) *overview.Report {
	sees := func(name string) bool { return !slices.Contains(hidden, name) }
	r, _ := v.Overview(&overview.Query{}, sees, sees, nil)
	return r
}

func secondOf(at int64) string {
	if at == 0 {
		return "?"
	}
	return fmt.Sprint((at - today) / 1000)
}

func causesOf(r *overview.Report) (lines []string) {
	for _, c := range r.Causes {
		line := fmt.Sprintf("%s-%s %s: %s [%s]", secondOf(c.Since), secondOf(c.Latest), c.Severity, c.Text, c.Output)
		for _, s := range c.Services {
			line += fmt.Sprintf(" %s-%d=%d/%d", s.Name, s.Affected, s.Available, s.Total)
		}
		lines = append(lines, line)
	}
	return lines
}

func expectLines(t *testing.T, what string, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: got\n\t%s\nwant\n\t%s", what, strings.Join(got, "\n\t"), strings.Join(want, "\n\t"))
	}
}

func TestOverviewCauses(t *testing.T) {
	const critical, warning, passing = health.Critical, health.Warning, health.Passing
	drain := func(target health.DrainTarget, reason string) any {
		return &health.SetDrain{Target: target, Reason: reason, Force: true}
	}
	tagged := instanceOf("web", "b", passing, "")
	tagged.Service.Tags = []string{"old"}
	failOpen := webPolicy()
	failOpen.Policy.MinHealthyPercent = 100
	for _, c := range []struct {
		what     string
		commands []any
		want     []string
	}{
		{"healthy", nil, nil},
		{"a dead host explains its failing checks", []any{instanceOf("web", "a", critical, "x"), gossipOf("a", critical)},
			[]string{"2-2 critical: node a is down [] db-1=1/2 web-1=3/4"}},
		{"dead hosts", []any{gossipOf("d", critical), gossipOf("c", critical), gossipOf("b", critical), gossipOf("a", critical)},
			[]string{"1-4 critical: 4 nodes are down (a, b, c and 1 more) [] db-2=0/2 web-4=0/4"}},
		{"by share, not by number", []any{instanceOf("web", "c", critical, "x"), instanceOf("web", "d", critical, "y"), instanceOf("db", "a", critical, ""), instanceOf("db", "b", critical, "z")},
			[]string{`3-4 critical: 2 instances fail check "ready" [z] db-2=0/2`, `1-2 critical: 2 instances fail check "ready" [x] web-2=2/4`}},
		{"the larger cause of a service first", []any{gossipOf("c", critical), instanceOf("web", "b", critical, ""), checkOn("d", "web-d", "disk", critical, ""), instanceOf("web", "a", warning, "slow")},
			[]string{`2-3 critical: 2 instances fail checks such as "ready" [] web-2=1/4`, "1-1 critical: node c is down [] web-1=1/4", `4-4 warning: 1 instance on a has a warning from check "ready" [slow] web-1=1/4`}},
		{"a new output is no onset", []any{instanceOf("db", "a", critical, "x"), instanceOf("db", "a", passing, ""), instanceOf("db", "a", critical, "y"), instanceOf("db", "a", critical, "z")},
			[]string{`3-3 critical: 1 instance on a fails check "ready" [z] db-1=1/2`}},
		{"node checks by name", []any{checkOn("c", "", "disk", critical, "full"), checkOn("d", "", "disk", critical, "full"), checkOn("b", "", "ntp", critical, ""), checkOn("a", "", "disk", warning, "")},
			[]string{`1-2 critical: 2 nodes fail check "disk" (c, d) [full] web-2=1/4`, `3-3 critical: node b fails check "ntp" [] web-1=1/4 db-1=1/2`, `4-4 warning: node a has a warning from check "disk" [] web-1=1/4 db-1=1/2`}},
		{"maintenance and drains by reason", []any{checkOn("a", "", health.NodeMaintenance, critical, "fan"), drain(health.DrainTarget{Node: "c"}, "disk"), drain(health.DrainTarget{Node: "d"}, "kernel")},
			[]string{"1-1 planned: node a is in maintenance mode [fan] web-1=1/4 db-1=1/2", "2-2 planned: node c is drained [disk] web-1=1/4", "3-3 planned: node d is drained [kernel] web-1=1/4"}},
		{"failures before planned causes", []any{
			checkOn("a", "web-a", health.ServiceMaintenancePrefix+"web-a", critical, "test"), instanceOf("web", "b", critical, ""),
			drain(health.DrainTarget{Node: "b", Service: "web", ServiceID: "web-b"}, "leak"), instanceOf("web", "d", critical, "")},
			[]string{`4-4 critical: 1 instance on d fails check "ready" [] web-1=1/4`, "1-1 planned: 1 instance on a is in maintenance mode [test] web-1=1/4", `3-3 planned: 1 instance on b is drained, and also fails check "ready" [leak] web-1=1/4`}},
		{"a policy that grows", []any{webPolicy(health.WeightRule{Node: "a"}), webPolicy(health.WeightRule{Node: "a"}, health.WeightRule{Tag: "old"}), tagged, webPolicy(health.WeightRule{Tag: "old"}, health.WeightRule{Node: "a"})},
			[]string{"1-3 planned: 2 instances have weight 0 in the traffic policy [] web-2=2/4"}},
		{"a canary", []any{webPolicy(health.WeightRule{Node: "a", Percent: 49}), instanceOf("web", "a", critical, "")},
			[]string{`2-2 critical: 1 canary on a fails check "ready" [] web-1=3/4`}},
		{"half is no canary", []any{webPolicy(health.WeightRule{Node: "a", Percent: 5}, health.WeightRule{Node: "b", Percent: 50}), instanceOf("web", "a", critical, ""), instanceOf("web", "b", critical, "")},
			[]string{`2-3 critical: 2 instances (1 canary) fail check "ready" [] web-2=2/4`}},
		{"failing open hides nothing", []any{failOpen, instanceOf("web", "a", critical, "")},
			[]string{`2-2 critical: 1 instance on a fails check "ready" [] web-1=3/4`}},
	} {
		expectLines(t, c.what, causesOf(overviewOf(overviewAfter(t, c.commands...).View())), c.want...)
	}
}

func TestOverviewOnsetBeforeTheHistory(t *testing.T) {
	l := overviewAfter(t, gossipOf("c", health.Critical), gossipOf("a", health.Passing))
	l.View().history.reset(l.View())
	begins := l.View().At
	l.at += 1000
	r := overviewOf(l.run(gossipOf("d", health.Critical)).View())
	expectLines(t, "causes", causesOf(r), "?-3 critical: 2 nodes are down (c, d) [] web-2=2/4")
	if r.HistoryBegins != begins {
		t.Errorf("the history begins at %d, want %d", r.HistoryBegins, begins)
	}
}

func TestOverviewChanges(t *testing.T) {
	const critical, passing = health.Critical, health.Passing
	moved := instanceOf("db", "a", passing, "")
	moved.Service.Port = 1
	maintenance := health.ServiceMaintenancePrefix + "db-a"
	for _, c := range []struct {
		what     string
		commands []any
		want     []string
	}{
		{"a deployment", []any{instanceOf("api", "a", critical, ""), instanceOf("api", "b", critical, ""), instanceOf("api", "a", passing, "ok"), moved, &catalog.Deregister{Node: "a", ServiceID: "web-a"}},
			[]string{"5 web: web-a on a was deregistered", "4 db: db-a on a was updated", `3 api: api-a on a passed check "ready"`, "2 api: 2 instances were registered"}},
		{"flapping", []any{instanceOf("db", "a", critical, "x"), instanceOf("db", "a", passing, ""), instanceOf("db", "a", critical, "y"), instanceOf("db", "a", critical, "z")},
			[]string{`3 db: db-a on a failed check "ready" (2 times)y`, `2 db: db-a on a passed check "ready"`}},
		{"a minute apart", []any{gossipOf("a", critical), time.Minute, gossipOf("b", critical), 59 * time.Second, gossipOf("c", critical), gossipOf("a", passing)},
			[]string{"123 : node a came back", "122 : 2 nodes went down", "1 : node a went down"}},
		{"a node's removal is one change", []any{checkOn("a", "db-a", maintenance, critical, ""), &catalog.Deregister{Node: "a"}, gossipOf("e", passing)},
			[]string{"3 : node e joined", "2 : node a was removed", "1 db: db-a on a entered maintenance mode"}},
		{"planned", []any{drainOf("a"), undrainOf("a"), checkOn("a", "db-a", maintenance, critical, "why"), &catalog.Deregister{Node: "a", CheckID: maintenance}, webPolicy(health.WeightRule{Node: "a"})},
			[]string{"5 web: the traffic policy changed", "4 db: db-a on a left maintenance mode", "3 db: db-a on a entered maintenance modewhy", "2 : node a was undrained", "1 : node a was drained"}},
		{"node checks", []any{checkOn("a", "", "disk", critical, "full"), checkOn("b", "", "ntp", critical, "late"), checkOn("a", "", "disk", health.Warning, ""), &catalog.Deregister{Node: "b", CheckID: "ntp"}},
			[]string{`3 : node a got a warning from check "disk"`, `2 : node b failed check "ntp"late`, `1 : node a failed check "disk"full`}},
	} {
		var got []string
		for _, change := range overviewOf(overviewAfter(t, c.commands...).View()).Changes {
			if change.Time > today {
				got = append(got, fmt.Sprintf("%s %s: %s%s", secondOf(change.Time), change.Service, change.Text, change.Output))
			}
		}
		expectLines(t, c.what, got, c.want...)
	}
}

// A caller must get the report of a cluster in which the hidden node and service never existed.
func TestOverviewRevealsNothingHidden(t *testing.T) {
	visible := []any{gossipOf("a", health.Critical), instanceOf("web", "b", health.Critical, "x"), drainOf("c")}
	var without []any
	for range 10 {
		without = append(without, time.Second)
	}
	with := []any{
		gossipOf("secret", health.Passing), instanceOf("web", "secret", health.Passing, ""), instanceOf("web", "secret", health.Critical, "y"),
		gossipOf("secret", health.Critical), drainOf("secret"),
		instanceOf("private", "a", health.Passing, ""), instanceOf("private", "d", health.Passing, ""), instanceOf("private", "d", health.Critical, "z"),
		&health.SetDrain{Target: health.DrainTarget{Node: "a", Service: "private", ServiceID: "private-a"}, Force: true},
		&health.SetTrafficPolicy{Policy: health.TrafficPolicy{Service: "private", MinHealthyPercent: 50}},
	}
	got := overviewOf(overviewAfter(t, append(with, visible...)...).View(), "secret", "private")
	if want := overviewOf(overviewAfter(t, append(without, visible...)...).View()); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

func TestOverviewCounts(t *testing.T) {
	r := overviewOf(overviewAfter(t,
		instanceOf(catalog.ServerService, "d", health.Passing, ""), instanceOf("idle", "agentless", health.Warning, ""), instanceOf("zip", "c", health.Passing, ""),
		gossipOf("c", health.Critical), drainOf("b"), &health.SetTrafficPolicy{Policy: health.TrafficPolicy{Service: "next", Weights: []health.WeightRule{{Node: "a", Percent: 5}}}},
		instanceOf("next", "a", health.Passing, ""),
	).View())
	expectLines(t, "counts", []string{fmt.Sprintf("%v %v %+v", r.Servers, r.Clients, r.Totals), fmt.Sprint(r.Services)},
		"{1 1 []} {3 2 [c]} {Nodes:5 Services:6 Instances:10 Available:6 Failing:2 Warned:1 Attention:4 Down:1 Causes:3}",
		"[{zip 1 0 1 0 0 0 false [0]} {db 2 1 0 0 1 0 false [1]} {web 4 2 1 0 1 0 false [0 1]} {idle 1 1 0 1 0 0 false [2]} {next 1 1 0 0 0 1 false []}]")
}

func TestOverviewExplainsEveryUnavailableInstance(t *testing.T) {
	for seed := range uint64(10) {
		r, l := rand.New(rand.NewPCG(seed, 2)), begunCluster(t, 1)
		for step := range 100 {
			l.do(randomDrainCommand(r))
			report, explained := overviewOf(l.View()), 0
			for _, c := range report.Causes {
				if explained += c.Instances; c.Since == 0 {
					t.Fatalf("seed %d, step %d: %+v has no onset", seed, step, c)
				}
			}
			if explained != report.Totals.Instances-report.Totals.Available {
				t.Fatalf("seed %d, step %d: %+v", seed, step, report)
			}
		}
	}
}

func TestOverviewIsBounded(t *testing.T) {
	l, long := begunCluster(t, 1), strings.Repeat("é", 2000)
	for i := range 120 {
		node := fmt.Sprint(i, long[:300])
		l.run(instanceOf(fmt.Sprint(i, long[:300]), "n", health.Critical, long), instanceOf("web", node, health.Passing, ""), gossipOf(node, health.Critical))
	}
	r := overviewOf(l.View())
	text, err := json.Marshal(r)
	if err != nil || len(r.Causes) != 50 || len(r.Services) != 100 || len(r.Changes) != 20 || len(r.Clients.Failed) != 10 || len(text) > 200<<10 {
		t.Errorf("got %d causes, %d services and %d changes in %d bytes: %v", len(r.Causes), len(r.Services), len(r.Changes), len(text), err)
	}
	if strings.Contains(string(text), long[:260]) || !utf8.ValidString(r.Causes[1].Output) {
		t.Errorf("a text is not cut properly: %+v", r.Causes[1])
	}
	if all, _ := l.View().Overview(&overview.Query{All: true}, unfiltered, unfiltered, nil); len(all.Causes) != 121 || r.Totals != all.Totals {
		t.Errorf("with All: got %d causes and %+v, want 121 and %+v", len(all.Causes), all.Totals, r.Totals)
	}
}

func TestRemovalsOutliveTheHistory(t *testing.T) {
	l := overviewAfter(t, &catalog.Deregister{Node: "a"}, &catalog.Deregister{Node: "b"}, gossipOf("e", health.Passing))
	l.View().history.Limit(1)
	if got := overviewOf(l.View()).Removed; len(got) != 1 || got[0].Service != "db" || !got[0].Lost {
		t.Errorf("got %+v", got)
	}
}
