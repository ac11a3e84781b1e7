package overview

import "github.com/muster-sd/muster/health"

// CrashLoops remembers the services whose instances keep being removed without passing a check. Each replacement
// is new, and would otherwise count as starting. The zero value is empty.
type CrashLoops struct{ byService map[string]crashLoop }

// crashLoop has the times of the first and the latest such removal.
type crashLoop struct{ first, latest int64 }

// Note records the checks of the next step.
func (all *CrashLoops) Note(s Step) {
	for _, c := range s.Changes {
		switch old, now, _ := rows[*health.Check](c); {
		case now != nil && now.Status != health.Critical && (old == nil || old.Status == health.Critical):
			delete(all.byService, fold(now.ServiceName))
		case now == nil && old != nil && classOf(old) == class{Check, Critical} && len(old.ServiceName) <= maxRemovalBytes:
			all.add(fold(old.ServiceName), s.At)
		}
	}
}

func (all *CrashLoops) add(service string, at int64) {
	loop, known := all.byService[service]
	if !known || at-loop.latest > crashGap.Milliseconds() {
		loop.first = at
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
	all.byService[service] = crashLoop{loop.first, at}
}

// Continues reports whether a registration at a time continues a loop that has lasted longer than a start may.
func (all *CrashLoops) Continues(service string, registered int64) bool {
	loop := all.byService[fold(service)]
	return loop.latest-loop.first >= firstUpdate.Milliseconds() && registered-loop.latest <= crashGap.Milliseconds()
}
