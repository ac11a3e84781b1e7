package health_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// trafficTables registers web-N on node-N for each state, with weights 10 and 3. web-0 has the tag "canary".
func trafficTables(states []string, policy *health.TrafficPolicy) (catalog.Table, health.Table) {
	c, h := catalog.NewTable().Txn(newJournal(), 1), health.NewTable().Txn(newJournal(), 1)
	for i, state := range states {
		s := catalog.Service{Node: fmt.Sprint("node-", i), ID: fmt.Sprint("web-", i), Name: "web", Weights: catalog.Weights{Passing: 10, Warning: 3}}
		if i == 0 {
			s.Tags = []string{"canary"}
		}
		check := health.Check{Node: s.Node, ID: "up", ServiceID: s.ID, Status: health.Status(state)}
		switch state {
		case "maintenance":
			check.ID, check.Status = health.ServiceMaintenancePrefix+s.ID, health.Critical
		case "unhealthy-container":
			h.SetCheck(health.Check{Node: s.Node, ID: "port", ServiceID: s.ID, Interval: "10s", Status: health.Passing})
			fallthrough
		case "crashed-container":
			check.Type, check.Status = "container", health.Critical
		case "failed-node":
			check.ID, check.ServiceID, check.Status = health.SerfHealth, "", health.Critical
		case "node-maintenance":
			check.ID, check.ServiceID, check.Status = health.NodeMaintenance, "", health.Critical
		}
		c.SetNode(catalog.Node{Name: s.Node, Address: "10.0.0.1"})
		c.SetService(s)
		h.SetCheck(check)
	}
	h.ReplaceTrafficPolicy("WEB", policy, nil)
	return c.Commit(), h.Commit()
}

func TestTrafficPolicy(t *testing.T) {
	type rules = []health.WeightRule
	for _, tt := range []struct {
		name, states string
		rules        rules
		percent      int
		tags         []string
		// want and wantPassing list the weights, with "-" for an excluded instance.
		want, wantPassing string
	}{
		{"empty policy", "passing warning critical", nil, 0, nil, "10 3 -", "10 - -"},
		{"first match", "passing passing", rules{{Tag: "CANARY", Weight: 5}, {Weight: 95}, {Weight: 1}}, 0, nil, "5 95", "5 95"},
		{"all selectors must match", "passing passing", rules{{Node: "node-1", Tag: "canary"}, {ServiceID: "WEB-0"}}, 0, nil, "10 10", "10 10"},
		{"warning weight keeps its ratio", "warning warning", rules{{Tag: "canary", Weight: 2}, {Weight: 95}}, 0, nil, "1 29", "- -"},
		{"drain", "passing passing", rules{{Node: "NODE-1", ServiceID: "web-1"}}, 0, nil, "10 -", "10 -"},
		{"all drained", "passing critical", rules{{}}, 100, nil, "- -", "- -"},
		{"at the threshold", "passing critical", nil, 50, nil, "10 -", "10 -"},
		{"below the threshold", "critical critical warning", rules{{Tag: "canary", Weight: 5}}, 50, nil, "5 10 10", "5 10 10"},
		{"warnings are healthy", "warning warning critical", nil, 50, nil, "3 3 -", "- - -"},
		{"drained is not healthy", "passing critical", rules{{Tag: "canary"}}, 50, nil, "- 10", "- 10"},
		{"drained is not counted", "critical critical passing", rules{{Tag: "canary"}}, 50, nil, "- - 10", "- - 10"},
		{"maintenance is not counted", "maintenance node-maintenance critical passing", nil, 50, nil, "- - - 10", "- - - 10"},
		{"maintenance is not included", "maintenance node-maintenance critical", nil, 50, nil, "- - 10", "- - 10"},
		{"crashed containers are not included", "crashed-container unhealthy-container passing", nil, 50, nil, "- 10 10", "- 10 10"},
		{"failed nodes are not counted", "passing failed-node failed-node", nil, 50, nil, "10 - -", "10 - -"},
		{"failed nodes are not included", "critical failed-node", nil, 50, nil, "10 -", "10 -"},
		{"failed nodes are the last resort", "passing maintenance failed-node", rules{{Tag: "canary"}}, 50, nil, "- - 10", "- - 10"},
		{"a tag does not narrow the count", "critical passing", nil, 50, []string{"canary"}, "-", "-"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c, h := trafficTables(strings.Fields(tt.states), &health.TrafficPolicy{Weights: tt.rules, MinHealthyPercent: tt.percent})
			entries, _ := h.Service(c, &health.ServiceQuery{Service: "Web", Tags: tt.tags}, nil)
			for onlyPassing, want := range map[bool]string{false: tt.want, true: tt.wantPassing} {
				got := slices.Repeat([]string{"-"}, len(entries))
				for i, e := range entries {
					if weight, ok := e.Weight(onlyPassing); ok {
						got[i] = fmt.Sprint(weight)
					}
				}
				if strings.Join(got, " ") != want {
					t.Errorf("onlyPassing=%v: got %v, want %s", onlyPassing, got, want)
				}
			}
			if w := c.Instance("node-0", "web-0").Weights; w != (catalog.Weights{Passing: 10, Warning: 3}) {
				t.Errorf("the stored weights changed to %v", w)
			}
		})
	}
}
