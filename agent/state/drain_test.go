package state

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/mvcc"
)

func drainOf(node string) *health.SetDrain {
	return &health.SetDrain{Target: health.DrainTarget{Node: node}, Force: true}
}

func undrainOf(node string) *health.DeleteDrain {
	return &health.DeleteDrain{Target: health.DrainTarget{Node: node}}
}

func drainedNodes(v *View) (nodes []string) {
	drains, _ := v.Health.Drains(v.Catalog, nil)
	for _, s := range drains {
		nodes = append(nodes, s.Drain.Target.Node)
	}
	return nodes
}

// Both drains are admitted against the same view, as concurrent requests would be. Applying them
// must still leave the service with an instance.
func TestConcurrentDrainsLeaveAnInstance(t *testing.T) {
	l := begunCluster(t, 1).run(webOn("a", "web", health.Passing), webOn("b", "web", health.Passing))
	first, second := drainOf("a"), drainOf("b")
	first.Force, second.Force = false, false
	if l.View().Admit(first) != nil || l.View().Admit(second) != nil {
		t.Fatal("a drain was not admitted")
	}
	if r := l.run(first).do(second); r.Err == nil || r.Err.Code != mvcc.Conflict || !slices.Equal(drainedNodes(l.View()), []string{"a"}) {
		t.Errorf("got %+v and the drains %v", r, drainedNodes(l.View()))
	}
	l.checkRestarts()
}

func TestDrainChangesTheVersionOfPublishedWeights(t *testing.T) {
	l := begunCluster(t, 1).run(webOn("a", "web", health.Passing), &health.SetTrafficPolicy{Policy: health.TrafficPolicy{Service: "web", WeightTag: "w="}})
	before, _ := l.View().Query(&catalog.Services{}, nil)
	if after, _ := l.run(drainOf("a")).View().Query(&catalog.Services{}, nil); reflect.DeepEqual(before.Value, after.Value) {
		t.Errorf("the list of services is still %v", after.Value)
	}
}

func TestOnlyChangesToTheListOfDrainsEndItsBlockingQuery(t *testing.T) {
	l, q := begunCluster(t, 1).run(drainOf("a")), &health.Drains{}
	newReason := drainOf("a")
	newReason.Reason = "new disk"
	for _, step := range []struct {
		name string
		cmd  any
		ends bool
	}{
		{"another node registers", webOn("b", "web", health.Passing), false},
		{"the drained node registers", webOn("a", "web", health.Passing), true},
		{"another instance registers", webOn("b", "web-2", health.Passing), false},
		{"the reason changes", newReason, true},
		{"the last drain ends", undrainOf("a"), true},
		{"the first drain starts", drainOf("b"), true},
	} {
		before, _ := l.View().Query(q, nil)
		after, _ := l.run(step.cmd).View().Query(q, nil)
		if ends := l.View().Changed(q, after, before.Index, before.Missing) && !Unchanged(q, before.Value, after.Value); ends != step.ends {
			t.Errorf("%s: the query ends: %v, want %v", step.name, ends, step.ends)
		}
	}
}

func TestRestoreKeepsCurrentDrains(t *testing.T) {
	l := begunCluster(t, 1).run(drainOf("ended"), drainOf("lasting"))
	backup := l.View()
	if got := drainedNodes(l.run(undrainOf("ended"), drainOf("new"), backup).View()); !slices.Equal(got, []string{"lasting", "new"}) {
		t.Errorf("a running cluster has the drains %v", got)
	}
	l.checkRestarts()
	if got := drainedNodes(begunCluster(t, 2).run(drainOf("new"), backup).View()); !slices.Equal(got, []string{"ended", "lasting", "new"}) {
		t.Errorf("a replaced cluster has the drains %v", got)
	}
}

func TestDrainStopsAMoveToASharedNode(t *testing.T) {
	move := &shared.Move{From: shared.Member{Name: "server"}, Register: *webOnApps("web")}
	for _, node := range []string{"server", "apps"} {
		if err := begunCluster(t, 1).run(drainOf(node)).View().admitMove(move); err == nil || !strings.Contains(err.Error(), "a drain") {
			t.Errorf("with a drain of %s: got %v", node, err)
		}
	}
}

// Every read must agree with a model of the drains, and wake its blocking query when its result changes.
func TestDrainsInRandomHistories(t *testing.T) {
	queries := []any{
		&health.ServiceQuery{Service: "web0"}, &health.ServiceChecks{Service: "web0"}, &health.NodeChecks{Node: "n0", Drains: true},
		&health.StateChecks{State: "any"}, &health.StateChecks{State: "critical", NodeMeta: map[string]string{"rack": "0"}},
		&health.SummaryQuery{}, &health.Drains{}, &catalog.Services{},
	}
	for seed := range uint64(20) {
		r, l := rand.New(rand.NewPCG(seed, 0)), begunCluster(t, 1)
		model := map[health.DrainTarget]bool{}
		for step := range 150 {
			before, cmd := l.View(), randomDrainCommand(r)
			watches, answers := make([]mvcc.Watch, len(queries)), make([]QueryResult, len(queries))
			for i, q := range queries {
				answers[i], _ = before.Query(q, &watches[i])
			}
			result := l.do(cmd)
			switch c := cmd.(type) {
			case *health.SetDrain:
				model[c.Target] = model[c.Target] || !result.Refused()
			case *health.DeleteDrain:
				model[c.Target] = false
			}
			where := fmt.Sprintf("seed %d, step %d, %T%+v", seed, step, cmd, cmd)
			for i, q := range queries {
				now, _ := l.View().Query(q, nil)
				if !reflect.DeepEqual(now.Value, answers[i].Value) && (now.Index <= answers[i].Index || !fired(&watches[i])) {
					t.Fatalf("%s: %T changes, with the index going from %d to %d, but does not wake", where, q, answers[i].Index, now.Index)
				}
			}
			checkDrained(t, where, l.View(), model)
			checkStream(t, where, before, l.View())
		}
	}
}

func randomDrainCommand(r *rand.Rand) any {
	node, id, name := fmt.Sprint("n", r.IntN(3)), fmt.Sprint("s", r.IntN(2)), fmt.Sprint("web", r.IntN(2))
	target := []health.DrainTarget{{Node: node}, {Node: node, Service: name, ServiceID: id}}[r.IntN(2)]
	switch r.IntN(10) {
	case 0, 1:
		return &health.SetDrain{Target: target, Reason: fmt.Sprint(r.IntN(2)), Force: r.IntN(2) == 0}
	case 2, 3:
		return &health.DeleteDrain{Target: target}
	case 4:
		return &catalog.Deregister{Node: node, ServiceID: []string{"", id}[r.IntN(2)]}
	case 5:
		rules := []health.WeightRule{{Node: node, Percent: float64(r.IntN(2) * 5)}}
		return &health.SetTrafficPolicy{Policy: health.TrafficPolicy{Service: name, Weights: rules, WeightTag: "w=", MinHealthyPercent: r.IntN(2) * 60}}
	}
	register := webOn(node, id, []health.Status{health.Passing, health.Critical}[r.IntN(2)])
	register.Service.Name, register.Node.Meta = name, map[string]string{"rack": fmt.Sprint(r.IntN(2))}
	return register
}

func checkDrained(t *testing.T, where string, v *View, model map[health.DrainTarget]bool) {
	t.Helper()
	read := func(q any) []*health.Check { a, _ := v.Query(q, nil); return a.Value.([]*health.Check) }
	for _, name := range []string{"web0", "web1"} {
		entries, _ := v.Health.Service(v.Catalog, &health.ServiceQuery{Service: name}, nil)
		selected, _ := v.Health.Select(v.Catalog, &health.ServiceQuery{Service: name}, health.Caller{}, nil)
		policy, _ := v.Health.TrafficPolicy(name, nil)
		for _, e := range entries {
			s := e.Service
			want := model[health.DrainTarget{Node: s.Node}] || model[health.DrainTarget{Node: s.Node, Service: name, ServiceID: s.ID}] ||
				policy.Match(s) == 0 && policy.Weights[0].Drains()
			isSelected := slices.ContainsFunc(selected, func(o health.Entry) bool { return o.Node == e.Node && o.Service.ID == s.ID })
			if _, available := e.Weight(false); e.Drained() != want || want && (available || e.FailOpen || isSelected) {
				t.Fatalf("%s: got %+v, want drained: %v", where, e, want)
			}
			count := func(checks []*health.Check) int {
				return len(slices.DeleteFunc(slices.Clone(checks), func(c *health.Check) bool {
					return c.Type != health.TypeDrain || c.Node != s.Node || c.ServiceID != s.ID
				}))
			}
			for i, checks := range [][]*health.Check{
				e.Checks, read(&health.ServiceChecks{Service: name}), read(&health.NodeChecks{Node: s.Node, Drains: true}),
				read(&health.StateChecks{State: "critical", NodeMeta: e.Node.Meta}),
			} {
				if n := count(checks); n > 1 || (n == 1) != want {
					t.Fatalf("%s: read %d has %d drain checks for %s on %s, want drained: %v", where, i, n, s.ID, s.Node, want)
				}
			}
			if count(read(&health.StateChecks{State: "critical", NodeMeta: map[string]string{"rack": "other"}})) > 0 {
				t.Fatalf("%s: a drain check ignores the node's metadata", where)
			}
		}
	}
}

// checkStream fails the test unless a change stream reports each instance of web0 whose drain began
// or ended between the two views.
func checkStream(t *testing.T, where string, before, after *View) {
	t.Helper()
	followed, drained := health.Watched{Kind: health.WatchService, Name: "web0"}, map[rowKey]bool{}
	note := func(entries []health.Entry, present bool) {
		for _, e := range entries {
			drained[rowKey{e.Node.Name, e.Service.ID}] = present && e.Drained()
		}
	}
	note(before.currentRows(followed, nil).Entries, true)
	steps, err := after.stepsOf(followed, 0, before.Index, nil)
	for _, s := range steps {
		note(s.Before.Entries, false)
		note(s.After.Entries, true)
	}
	for _, e := range after.currentRows(followed, nil).Entries {
		if err != nil || drained[rowKey{e.Node.Name, e.Service.ID}] != e.Drained() {
			t.Fatalf("%s: the stream misses a change of %+v: %v", where, e, err)
		}
	}
}
