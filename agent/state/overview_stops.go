package state

import (
	"slices"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/internal/mvcc"
)

// failureTimes maps each critical check of an instance to the time at which it became critical. It
// omits checks that have been critical since their registration. Its size is bounded by the number
// of checks.
type failureTimes map[checkKey]int64

type checkKey struct{ node, id string }

// withoutStops records in f when the checks in the step s became critical. It must be called for
// every step of the history, in order.
//
// It returns s without the removals of checks that became critical at most stopPeriod earlier. An
// application that stops gracefully closes its port before it deregisters, so such a short failure
// does not indicate a crash.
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
