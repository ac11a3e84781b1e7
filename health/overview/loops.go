package overview

import (
	"slices"

	"github.com/muster-sd/muster/health"
)

// CrashLoops remembers the services whose instances keep being removed without becoming available. Each replacement
// is new, and would otherwise count as starting. The zero value is empty.
type CrashLoops struct{ byService map[string]crashLoop }

// crashLoop has the times of the first and the latest such removal.
type crashLoop struct {
	first, latest int64
	// retries counts the removals that followed a replacement. replaced is set if there is one since the latest removal.
	retries  int
	replaced bool
	// quick is set if a replacement followed a removal within restartGap, which tells restarts from the runs of a periodic job.
	quick bool
}

// Note records the checks of the next step.
func (all *CrashLoops) Note(s Step) {
	for _, c := range s.Changes {
		switch old, now, _ := rows[*health.Check](c); {
		case now != nil && isUp(old) != isUp(now):
			if _, known := all.byService[fold(now.ServiceName)]; known && s.decidesAlone(now) {
				delete(all.byService, fold(now.ServiceName)) // the instance is available, or was until now
			}
		case old == nil && now != nil:
			if loop, known := all.byService[fold(now.ServiceName)]; known {
				loop.replaced, loop.quick = true, loop.quick || s.At-loop.latest < restartGap.Milliseconds()
				all.byService[fold(now.ServiceName)] = loop
			}
		case now == nil && old != nil && classOf(old) == class{Check, Critical} && len(old.ServiceName) <= maxRemovalBytes:
			all.add(fold(old.ServiceName), s.At)
		}
	}
}

func isUp(c *health.Check) bool { return c != nil && c.Status != health.Critical }

// decidesAlone reports whether no other check of the same instance is critical.
func (s Step) decidesAlone(c *health.Check) bool {
	checks, _ := s.Health.NodeChecks(&health.NodeChecks{Node: c.Node}, nil)
	return !slices.ContainsFunc(checks, func(other *health.Check) bool {
		return other.ServiceID == c.ServiceID && other.ID != c.ID && !isUp(other)
	})
}

func (all *CrashLoops) add(service string, at int64) {
	loop, known := all.byService[service]
	if !known || at-loop.latest > crashGap.Milliseconds() {
		loop = crashLoop{first: at}
	}
	if loop.replaced {
		loop.retries++
	}
	if all.byService == nil {
		all.byService = map[string]crashLoop{}
	}
	if !known && len(all.byService) == maxRemovals {
		for other := range all.byService { // an arbitrary one; a loop that continues soon returns
			delete(all.byService, other)
			break
		}
	}
	all.byService[service] = crashLoop{first: loop.first, latest: at, retries: loop.retries, quick: loop.quick}
}

// Continues reports whether a registration at a time continues a loop that has lasted longer than a start may, or
// whose replacements have failed repeatedly.
func (all *CrashLoops) Continues(service string, registered int64) bool {
	loop := all.byService[fold(service)]
	lasts := loop.latest-loop.first >= firstUpdate.Milliseconds() || loop.retries >= minRetries
	return lasts && registered-loop.latest <= crashGap.Milliseconds()
}
