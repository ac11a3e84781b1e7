package health_test

import (
	"fmt"
	"testing"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// BenchmarkPlanDrain drains one of many hosts that have the same 20 services. One in a hundred has failed, and as many are drained.
func BenchmarkPlanDrain(b *testing.B) {
	for _, hosts := range []int{500, 5000} {
		b.Run(fmt.Sprint(hosts), func(b *testing.B) {
			cx, hx := catalog.NewTable().Txn(newJournal(), 1), health.NewTable().Txn(newJournal(), 1)
			for i := range hosts {
				node, status := fmt.Sprint("node-", i), health.Passing
				if i%100 == 1 {
					status = health.Critical
				} else if i%100 == 2 {
					hx.SetDrain(health.Drain{Target: health.DrainTarget{Node: node}})
				}
				cx.SetNode(catalog.Node{Name: node})
				hx.SetCheck(health.Check{Node: node, ID: health.SerfHealth, Status: status})
				for s := range 20 {
					name := fmt.Sprint("service-", s)
					cx.SetService(catalog.Service{Node: node, ID: name, Name: name, Tags: []string{"v1"}})
					hx.SetCheck(health.Check{Node: node, ID: name, ServiceID: name, Status: health.Passing})
				}
			}
			c, h := cx.Commit(), hx.Commit()
			for b.Loop() {
				if e, err := h.PlanDrain(c, &health.SetDrain{Target: health.DrainTarget{Node: "node-0"}}); err != nil || e.Services[0].Available != hosts*98/100-1 {
					b.Fatal(e, err)
				}
			}
		})
	}
}
