package health_test

import (
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestDrainCAS(t *testing.T) {
	target := func(node, service, id string) health.DrainTarget {
		return health.DrainTarget{Node: node, Service: service, ServiceID: id}
	}
	drains := []health.DrainStatus{
		{Drain: &health.Drain{Target: target("n1", "", ""), Index: 5}},
		{Drain: &health.Drain{Target: target("n2", "web", "web-1"), Index: 6}},
		{Drain: &health.Drain{Target: target("n2", "db", "db"), Index: 7}},
		{Drain: &health.Drain{Target: target("n3", "db", "db"), Index: 8}},
	}
	x := health.NewTable().Txn(newJournal(), 1)
	for _, s := range drains {
		x.SetDrain(*s.Drain)
	}
	x.SetDrain(health.Drain{Target: target("n2", "web", "web-10")})
	table := x.Commit()
	for selected, want := range map[health.DrainTarget]int{
		target("N1", "", ""): 1, target("n", "", ""): 0, target("n2", "", ""): 0, target("n1", "web", "web-1"): 0,
		target("N2", "WEB", "web-1"): 1, target("", "web", "web-1"): 1, target("n2", "db", "db"): 1, target("", "DB", "db"): 2,
	} {
		if got, _ := table.DrainsFor(catalog.NewTable(), selected, nil); len(got) != want {
			t.Errorf("%s has %d drains, want %d", selected, len(got), want)
		}
	}
	for name, c := range map[string]struct {
		target  health.DrainTarget
		cas     uint64
		matches bool
	}{
		"seen drain":                   {target("N1", "", ""), 5, true},
		"replaced drain":               {target("n1", "", ""), 4, false},
		"unexpected drain":             {target("n1", "", ""), 0, false},
		"ended drain":                  {target("n4", "", ""), 5, false},
		"node of a drained instance":   {target("n2", "", ""), 0, true},
		"instance on a drained node":   {target("n1", "web", "web-1"), 0, true},
		"another instance":             {target("n2", "web", "web-2"), 0, true},
		"same ID in another service":   {target("n2", "api", "web-1"), 0, true},
		"instance without its node":    {target("", "WEB", "web-1"), 6, true},
		"unexpected drain on any node": {target("", "web", "web-1"), 0, false},
		"one of two drains":            {target("", "db", "db"), 7, false},
	} {
		if err := c.target.CheckCAS(c.cas, drains); (err == nil) != c.matches || (err != nil && mvcc.CodeOf(err) != mvcc.Mismatch) {
			t.Errorf("%s: got %v, want a match: %t", name, err, c.matches)
		}
	}
}
