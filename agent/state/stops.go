package state

import (
	"slices"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/kv/mvcc"
)

// failureTimes has the time at which each critical check of an instance began to fail. It omits checks that
// have been critical since their registration, and has at most one entry for each row.
type failureTimes map[checkKey]int64

type checkKey struct{ node, id string }

// withoutStops records the status changes of the next step. It returns the step without the removals of checks that began
// to fail within stopPeriod, because an application that stops gracefully closes its port before it deregisters.
func (f failureTimes) withoutStops(s overview.Step) overview.Step {
	var stops map[*health.Check]bool
	for _, c := range s.Changes {
		old, ok := c.Before.(*health.Check)
		if !ok || old.ServiceID == "" {
			continue
		}
		key := checkKey{old.Node, old.ID}
		since, known := f[key]
		delete(f, key)
		switch now, _ := c.After.(*health.Check); {
		case now == nil && known && s.At-since <= stopPeriod.Milliseconds():
			if stops == nil {
				stops = map[*health.Check]bool{}
			}
			stops[old] = true
		case now == nil || now.Status != health.Critical || now.ServiceID == "":
		case known:
			f[checkKey{now.Node, now.ID}] = since
		case old.Status != health.Critical:
			f[checkKey{now.Node, now.ID}] = s.At
		}
	}
	if stops != nil {
		s.Changes = slices.DeleteFunc(slices.Clone(s.Changes), func(c mvcc.Change) bool {
			old, _ := c.Before.(*health.Check)
			return stops[old]
		})
	}
	return s
}
