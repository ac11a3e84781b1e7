package health_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

func nodeTarget(i int) health.DrainTarget { return health.DrainTarget{Node: fmt.Sprint("NODE-", i)} }

func instanceTarget(i int) health.DrainTarget {
	return health.DrainTarget{Node: fmt.Sprint("node-", i), Service: "Web", ServiceID: fmt.Sprint("web-", i)}
}

func withDrains(h health.Table, targets ...health.DrainTarget) health.Table {
	x := h.Txn(newJournal(), 2)
	for _, target := range targets {
		x.SetDrain(health.Drain{Target: target, Reason: "old"})
	}
	return x.Commit()
}

func TestDrainProtectsTheLastInstance(t *testing.T) {
	type targets = []health.DrainTarget
	failsOpen := &health.TrafficPolicy{MinHealthyPercent: 50}
	many := targets{instanceTarget(1)}
	for i := range 1000 {
		many = append(many, nodeTarget(2+i))
	}
	for _, tt := range []struct {
		name, states string
		policy       *health.TrafficPolicy
		drains       targets
		available    int
		last         bool
	}{
		{"another passes", "passing passing", nil, nil, 1, false},
		{"the other warns", "passing warning", nil, nil, 1, true},
		{"both warn", "warning warning", nil, nil, 1, false},
		{"the only one", "warning", nil, nil, 0, true},
		{"the others fail", "passing critical maintenance failed-node", nil, nil, 0, true},
		{"the others are drained", "passing passing passing", nil, targets{nodeTarget(1), instanceTarget(2)}, 0, true},
		{"the others are among many drains", "passing passing passing", nil, many, 0, true},
		{"a rule drains the other", "passing passing", &health.TrafficPolicy{Weights: []health.WeightRule{{Node: "node-1"}}}, nil, 0, true},
		{"it fails already", "critical critical", nil, nil, 0, false},
		{"it fails under a policy", "critical", &health.TrafficPolicy{PreferZone: true}, nil, 0, false},
		{"it is drained already", "passing", nil, targets{instanceTarget(0)}, 0, false},
		{"it is in maintenance mode", "maintenance", failsOpen, nil, 0, false},
		{"the service would fail open", "passing critical", failsOpen, nil, 0, true},
		{"the service fails open", "critical critical", failsOpen, nil, 0, false},
		{"the last one that fails open", "critical maintenance", failsOpen, nil, 0, true},
		{"only a failed node would remain", "critical failed-node", failsOpen, nil, 0, true},
	} {
		for _, target := range []health.DrainTarget{nodeTarget(0), instanceTarget(0), {Service: "web", ServiceID: "web-0"}} {
			c, h := trafficTables(strings.Fields(tt.states), tt.policy)
			h = withDrains(h, tt.drains...)
			if _, err := h.PlanDrain(c, &health.SetDrain{Target: target}); (err != nil) != tt.last || tt.last && !strings.Contains(err.Error(), `of "web"`) {
				t.Errorf("%s, %s: got %v, want a refusal: %v", tt.name, target, err, tt.last)
			}
			want := health.DrainedService{Name: "web", Selected: 1, Drained: 1, Available: tt.available, Last: tt.last}
			if got, err := h.PlanDrain(c, &health.SetDrain{Target: target, Force: true}); err != nil || len(got.Services) != 1 || got.Services[0] != want {
				t.Errorf("%s, %s: got %+v, %v, want %+v", tt.name, target, got, err, want)
			}
		}
	}
}

func TestDrainThatLeavesOnlyCanaries(t *testing.T) {
	type rules = []health.WeightRule
	for _, tt := range []struct {
		states string
		rules  rules
		want   bool
	}{
		{"passing passing", rules{{Tag: "canary", Percent: 5}}, true},
		{"passing passing critical", rules{{Tag: "canary", Percent: 5}, {Weight: 3}}, true},
		{"passing passing passing", rules{{Node: "node-1", Weight: 3}, {Percent: 60}}, true},
		{"passing passing", rules{{Tag: "canary", Percent: 5}, {Percent: 95}}, true},
		{"passing passing passing", rules{{Tag: "canary", Percent: 5}}, false},
		{"passing critical", rules{{Tag: "canary", Percent: 5}}, false},
		{"critical passing", rules{{Tag: "canary", Percent: 5}}, false},
		{"passing passing", rules{{Tag: "canary", Percent: 100}}, false},
	} {
		c, h := trafficTables(strings.Fields(tt.states), &health.TrafficPolicy{Weights: tt.rules})
		if got, err := h.PlanDrain(c, &health.SetDrain{Target: nodeTarget(1), Force: true}); err != nil || got.Services[0].OnlyCanaries != tt.want {
			t.Errorf("%s with %v: got %+v, %v, want %v", tt.states, tt.rules, got, err, tt.want)
		}
	}
}

func TestDrainNamesLostTags(t *testing.T) {
	// Each key lists instances, each as its status followed by its tags. The test drains the first
	// instance.
	for instances, want := range map[string]string{
		"passing,v2,Primary,db passing,replica,DB":         "[{web [Primary v2]}]",
		"passing,replica passing,primary warning,replica":  "[]",
		"warning,replica passing,primary critical,replica": "[{web [replica]}]",
		"passing,replica passing critical passing,replica": "[{web [replica]}]", // the fourth is drained already
		"critical,primary passing,replica":                 "[]",
		"passing,primary critical,replica":                 "[]",
	} {
		var states []string
		c := catalog.NewTable().Txn(newJournal(), 1)
		for i, instance := range strings.Fields(instances) {
			words, target := strings.Split(instance, ","), instanceTarget(i)
			states = append(states, words[0])
			c.SetNode(catalog.Node{Name: target.Node})
			c.SetService(catalog.Service{Node: target.Node, ID: target.ServiceID, Name: "web", Tags: words[1:]})
		}
		_, h := trafficTables(states, nil)
		got, err := withDrains(h, nodeTarget(3)).PlanDrain(c.Commit(), &health.SetDrain{Target: nodeTarget(0), Force: true})
		if err != nil || fmt.Sprint(got.LostTags) != want {
			t.Errorf("%s: got %+v, %v, want %s", instances, got, err, want)
		}
	}
}

func TestDrainNamesLostPorts(t *testing.T) {
	// Each key lists instances, each as its status, its tag and its named ports besides "http". The
	// tag "main" gets 100% of the traffic. The test drains the first instance.
	for instances, want := range map[string]string{
		"passing,other,grpc,admin passing,other":                 "[{web [admin grpc]}]",
		"passing,other,grpc warning,other,GRPC":                  "[]",
		"passing,other,grpc critical,other,grpc passing,other":   "[{web [grpc]}]",
		"critical,other,grpc passing,other":                      "[]",
		"passing,other,grpc critical,other":                      "[]", // the whole service is lost
		"passing,main,grpc passing,main,grpc":                    "[]",
		"passing,main,grpc passing,main passing,standby,grpc":    "[{web [grpc]}]",
		"passing,main,grpc passing,standby,grpc":                 "[]", // the standby takes over
		"passing,standby,grpc passing,main passing,standby,grpc": "[]",
	} {
		var states []string
		c := catalog.NewTable().Txn(newJournal(), 1)
		for i, instance := range strings.Fields(instances) {
			words, target := strings.Split(instance, ","), instanceTarget(i)
			states = append(states, words[0])
			ports := catalog.Ports{{Name: "http", Port: 80, Default: true}}
			for n, name := range words[2:] {
				ports = append(ports, catalog.NamedPort{Name: name, Port: 81 + n})
			}
			c.SetNode(catalog.Node{Name: target.Node})
			c.SetService(catalog.Service{Node: target.Node, ID: target.ServiceID, Name: "web", Tags: words[1:2], Port: 80, Ports: ports})
		}
		_, h := trafficTables(states, &health.TrafficPolicy{Weights: []health.WeightRule{{Tag: "main", Percent: 100}}})
		got, err := h.PlanDrain(c.Commit(), &health.SetDrain{Target: nodeTarget(0), Force: true})
		if err != nil || fmt.Sprint(got.LostPorts) != want {
			t.Errorf("%s: got %+v, %v, want %s", instances, got, err, want)
		}
	}
}

func TestDrainTargets(t *testing.T) {
	c, h := trafficTables(strings.Fields("passing passing passing passing"), &health.TrafficPolicy{Weights: []health.WeightRule{{Node: "node-3"}}})
	gone := func(node, id string) health.DrainTarget {
		return health.DrainTarget{Node: node, Service: "web", ServiceID: id}
	}
	h = withDrains(h, nodeTarget(1), instanceTarget(1), nodeTarget(3), nodeTarget(9), gone("a", "once"), gone("a", "twice"), gone("b", "twice"))
	describe := func(e *health.DrainEffect, err error) string {
		if err != nil {
			return err.Error()
		}
		return fmt.Sprint(e.Target.Node, " ", e.Changed, " ", e.Services)
	}
	for _, tt := range []struct {
		cmd           health.SetDrain
		drain, ending string
	}{
		{health.SetDrain{Target: nodeTarget(0)}, "NODE-0 true [{web 1 1 1 false false false}]", "NODE-0 false [{web 1 0 2 false false false}]"},
		{health.SetDrain{Target: nodeTarget(1)}, "NODE-1 false [{web 1 1 2 false false false}]", "NODE-1 true [{web 1 1 2 false false false}]"},
		{health.SetDrain{Target: nodeTarget(3), Reason: "old"}, "NODE-3 false", "NODE-3 true [{web 1 1 2 false false false}]"},
		{health.SetDrain{Target: nodeTarget(9), Reason: "new"}, "NODE-9 true []", "NODE-9 true []"},
		{health.SetDrain{Target: nodeTarget(8)}, `node "NODE-8" is not in the catalog`, "NODE-8 false []"},
		{health.SetDrain{Target: nodeTarget(8), Force: true}, "NODE-8 true []", "NODE-8 false []"},
		{health.SetDrain{Target: gone("", "never"), Force: true}, "is not in the catalog", " false []"},
		{health.SetDrain{Target: gone("", "web-3")}, "node-3 true", "node-3 false [{web 1 1 2 false false false}]"},
		{health.SetDrain{Target: gone("", "once")}, "a false []", "a true []"},
		{health.SetDrain{Target: gone("", "twice")}, "exists on 2 nodes", "exists on 2 nodes"},
		{health.SetDrain{Target: gone("b", "twice")}, "b false []", "b true []"},
		{health.SetDrain{Target: health.DrainTarget{Node: "node-0", Service: "db", ServiceID: "web-0"}}, "is not in the catalog", "node-0 false []"},
	} {
		if got := describe(h.PlanDrain(c, &tt.cmd)); !strings.Contains(got, tt.drain) {
			t.Errorf("drain of %s: got %q, want %q", tt.cmd.Target, got, tt.drain)
		}
		if got := describe(h.PlanUndrain(c, &health.DeleteDrain{Target: tt.cmd.Target})); !strings.Contains(got, tt.ending) {
			t.Errorf("end of the drain of %s: got %q, want %q", tt.cmd.Target, got, tt.ending)
		}
	}
}

func TestDrainLimits(t *testing.T) {
	for want, cmd := range map[string]health.SetDrain{
		"needs a node":                          {},
		"both a service and an instance ID":     {Target: health.DrainTarget{Node: "n", Service: "web"}},
		"node name is 1024 bytes, got 1025":     {Target: health.DrainTarget{Node: strings.Repeat("n", 1025)}},
		`instance ID "a\x00b" must be UTF-8`:    {Target: health.DrainTarget{Service: "web", ServiceID: "a\x00b"}},
		"for the reason is 512 bytes, got 513":  {Target: nodeTarget(0), Reason: strings.Repeat("r", 513)},
		`reason "\xff" must be UTF-8 without N`: {Target: nodeTarget(0), Reason: "\xff"},
	} {
		if err := cmd.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	targets := make([]health.DrainTarget, 4096)
	for i := range targets {
		targets[i] = instanceTarget(i)
	}
	full := withDrains(health.NewTable(), targets...)
	for target, admitted := range map[health.DrainTarget]bool{
		instanceTarget(4096): false, {Service: "web", ServiceID: "new"}: false, {Node: "other", Service: "web", ServiceID: "web-1"}: false,
		instanceTarget(1): true, {Service: "web", ServiceID: "web-1"}: true, nodeTarget(1): true, {Service: "db", ServiceID: "db"}: true,
	} {
		if err := full.AdmitDrain(target); (err == nil) != admitted {
			t.Errorf("%s: got %v, want admission: %v", target, err, admitted)
		}
	}
}

func TestDrainRefusalIsBounded(t *testing.T) {
	c := catalog.NewTable().Txn(newJournal(), 1)
	c.SetNode(catalog.Node{Name: "node-0"})
	for i := range 53 {
		c.SetService(catalog.Service{Node: "node-0", ID: fmt.Sprint(i), Name: fmt.Sprintf("s%02d", i)})
	}
	_, err := health.NewTable().PlanDrain(c.Commit(), &health.SetDrain{Target: nodeTarget(0)})
	if err == nil || !strings.HasSuffix(err.Error(), `"s49", and 3 more services`) {
		t.Errorf("got %v", err)
	}
}

// A preview of a policy must not bring back an instance that a drain excludes.
func TestPolicyPreviewKeepsDrains(t *testing.T) {
	c, h := trafficTables(strings.Fields("passing passing passing"), &health.TrafficPolicy{Weights: []health.WeightRule{{Node: "node-0"}, {Node: "node-1"}}})
	entries, _ := withDrains(h, nodeTarget(0)).Service(c, &health.ServiceQuery{Service: "web"}, nil)
	instances, _ := c.Instances(&catalog.Instances{Service: "web"}, nil)
	next := &health.TrafficPolicy{Weights: []health.WeightRule{{Weight: 5}}}
	for i, e := range next.Preview(health.Registered(entries, instances)) {
		if e.Drained() != (i == 0) || e.HasDrain() != (i == 0) {
			t.Errorf("instance %d: got weights %v and checks %v", i, e.Service.Weights, e.Checks)
		}
	}
	// Registered must restore the weights of a drained instance too, because the warning about
	// replaced labels uses them.
	if got := health.Registered(entries, instances)[0].Service.Weights.Passing; got != 10 {
		t.Errorf("the drained instance has the registered weight %d, want 10", got)
	}
}
