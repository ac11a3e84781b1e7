package overview

import (
	"slices"

	"github.com/muster-sd/muster/health"
)

// CrashLoops detects the services that are in a crash loop: their instances keep being removed
// without becoming available. Each replacement is a new instance, so without this record the
// service would always count as starting instead of failing. The zero value is ready to use.
type CrashLoops struct{ byService map[string]crashLoop }

// crashLoop describes a series of instances of one service that were removed while critical. first
// and latest are the times of the first and the latest removal.
type crashLoop struct {
	first, latest int64
	// retries counts the replacement instances that were also removed while critical. replaced is
	// set if a replacement has been registered since the latest removal.
	retries  int
	replaced bool
	// quick is set if a replacement was registered within restartGap after a removal. That
	// distinguishes restarts from the runs of a periodic job.
	quick bool
}

// Note updates the crash loops from the checks that the step s adds, changes or removes. The caller
// must pass the steps in order.
func (all *CrashLoops) Note(s Step) {
	for _, c := range s.Changes {
		switch old, now, _ := rows[*health.Check](c); {
		case now != nil && isUp(old) != isUp(now):
			if _, known := all.byService[fold(now.ServiceName)]; known && s.otherChecksAreUp(now) {
				// The instance is available, or was until this step, so the crash loop has ended.
				delete(all.byService, fold(now.ServiceName))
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

// otherChecksAreUp reports whether the check c alone decides its instance's health, because none of
// the instance's other checks is critical.
func (s Step) otherChecksAreUp(c *health.Check) bool {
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
		// The map is full, so evict an arbitrary service. If that service's crash loop continues,
		// it is soon recorded again.
		for other := range all.byService {
			delete(all.byService, other)
			break
		}
	}
	all.byService[service] = crashLoop{first: loop.first, latest: at, retries: loop.retries, quick: loop.quick}
}

// Continues reports whether an instance that was registered at the given time is part of a crash
// loop. The service must have lost a critical instance at most crashGap earlier. Its series of such
// losses must also have lasted for at least firstUpdate, or include minRetries failed replacements.
func (all *CrashLoops) Continues(service string, registered int64) bool {
	loop := all.byService[fold(service)]
	lasts := loop.latest-loop.first >= firstUpdate.Milliseconds() || loop.retries >= minRetries
	return lasts && registered-loop.latest <= crashGap.Milliseconds()
}
