package overview

import (
	"fmt"
	"strings"
	"testing"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestCrashLoops(t *testing.T) {
	of := func(c health.Check, id string) *health.Check {
		c.Node, c.ID, c.ServiceID, c.ServiceName = "a", id, "web", "Web"
		return &c
	}
	changes := map[string]mvcc.Change{
		"aborts": {Before: of(fresh, "web")}, "crashes": {Before: of(failed, "web")}, "stops": {Before: of(passing, "web")},
		"maintained": {Before: of(failed, health.ServiceMaintenancePrefix+"web")},
		"starts":     {After: of(fresh, "web")}, "ready": {After: of(passing, "web")},
		"passes": {Before: of(fresh, "web"), After: of(passing, "web")}, "fails": {Before: of(fresh, "web"), After: of(failed, "web")},
		"breaks": {Before: of(passing, "web"), After: of(failed, "web")}, "listens": {After: of(passing, "port")},
		"reports": {Before: of(passing, "web"), After: of(passing, "web")},
	}
	stored := after(register("web", "a", fresh), register("db", "a", failed)).Health
	// Each key is a list of events, each with its time in seconds. The test asks whether the
	// registration in the last event continues a crash loop.
	for history, want := range map[string]bool{
		"100 starts":                                                             false,
		"100 aborts, 200 starts":                                                 false,
		"100 aborts, 159 aborts, 200 starts":                                     false,
		"100 aborts, 130 crashes, 160 aborts, 161 starts":                        true,
		"100 aborts, 460 aborts, 820 starts":                                     true,
		"100 aborts, 461 aborts, 462 starts":                                     false,
		"100 aborts, 160 aborts, 521 starts":                                     false,
		"100 aborts, 130 passes, 160 aborts, 161 starts":                         false,
		"100 aborts, 130 ready, 160 aborts, 161 starts":                          false,
		"100 aborts, 130 reports, 160 aborts, 161 starts":                        true,
		"100 crashes, 150 breaks, 160 crashes, 161 starts":                       false,
		"100 aborts, 130 listens, 160 aborts, 161 starts":                        true,
		"100 aborts, 101 starts, 102 aborts, 103 starts":                         false,
		"100 aborts, 101 starts, 102 aborts, 103 starts, 104 aborts, 105 starts": true,
		"100 aborts, 101 aborts, 102 aborts, 103 starts":                         false,
		"100 aborts, 160 stops, 161 starts":                                      false,
		"100 aborts, 160 fails, 161 starts":                                      false,
		"100 aborts, 160 maintained, 161 starts":                                 false,
	} {
		var loops CrashLoops
		var second int64
		for event := range strings.SplitSeq(history, ",") {
			var name string
			if _, err := fmt.Sscan(event, &second, &name); err != nil {
				t.Fatal(err)
			}
			loops.Note(Step{At: second * 1000, Health: stored, Changes: []mvcc.Change{changes[name]}})
		}
		if loops.Continues("WEB", second*1000) != want {
			t.Errorf("%s: want %t", history, want)
		}
	}
}

func TestCrashLoopsAreBounded(t *testing.T) {
	var loops CrashLoops
	abort := func(service string) {
		loops.Note(Step{Changes: []mvcc.Change{{Before: &health.Check{ServiceID: "a", ServiceName: service, Status: health.Critical}}}})
	}
	if abort(strings.Repeat("x", maxRemovalBytes+1)); len(loops.byService) != 0 {
		t.Error("a long name is remembered")
	}
	for i := range 4 * maxRemovals {
		abort(fmt.Sprint(i / 2))
	}
	if n := len(loops.byService); n != maxRemovals {
		t.Errorf("%d are remembered", n)
	}
}
