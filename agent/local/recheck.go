package local

import (
	"maps"
	"slices"
	"time"

	"github.com/muster-sd/muster/health/check"
)

// Recheck reports what the checks of an instance have found after the time since, and runs them
// early where a fresh result is needed; see [check.Runner.Recheck]. If serviceID is empty, it
// covers all checks of this agent. The result is keyed by check ID.
func (r *Registry) Recheck(serviceID string, since time.Time) map[string]check.Finding {
	r.switching.RLock()
	defer r.switching.RUnlock()
	ids, unsynced := r.table.toRecheck(serviceID)
	findings := make(map[string]check.Finding, len(ids))
	for i, id := range ids {
		found := r.recheck(id, since, min(time.Duration(i)*startStagger, maxFirstDelay), map[string]bool{})
		// The instance's latest registration is not in the catalog yet, so the catalog may still
		// have the address of its previous process. A success at the new address therefore does not
		// show that clients can reach the instance.
		if (found == check.Passed || found == check.Warned) && unsynced[id] {
			found = check.Pending
		}
		findings[id] = found
	}
	return findings
}

// toRecheck returns the sorted IDs of an instance's checks, or of all checks if serviceID is empty.
// It omits the checks of instances that the servers have rejected. unsynced is true for each check
// whose instance has changes that are not in the catalog yet.
func (t *table) toRecheck(serviceID string) (ids []string, unsynced map[string]bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	selected := maps.Keys(t.checks)
	if serviceID != "" {
		selected = maps.Keys(t.owned[serviceID])
	}
	unsynced = map[string]bool{}
	for id := range selected {
		if s := t.services[t.checks[id].row.ServiceID]; s == nil || !s.refused {
			ids, unsynced[id] = append(ids, id), s != nil && !s.synced
		}
	}
	slices.Sort(ids)
	return ids, unsynced
}

// recheck returns the finding of one check. For an alias check of a local instance, that is the
// worst finding among the instance's checks. followed holds the alias checks that were already
// visited, which ends the recursion if they form a cycle.
//
// The caller must hold r.switching. It must not hold the table's lock, because a TTL check takes
// that lock while holding its own, and the opposite order could deadlock.
func (r *Registry) recheck(id string, since time.Time, delay time.Duration, followed map[string]bool) check.Finding {
	c := r.checks[id]
	switch kind := c.def.Kind(); {
	case kind == "" || followed[id]:
		return check.Unverifiable
	case c.runner == nil:
		return check.Pending
	case kind != check.Alias || c.def.AliasNode != "":
		return c.runner.Recheck(since, delay)
	}
	followed[id] = true
	ranks, worst := []check.Finding{check.Unverifiable, check.Passed, check.Warned, check.Pending, check.Failed}, 0
	targets, _ := r.table.toRecheck(c.def.AliasService)
	for _, target := range targets {
		worst = max(worst, slices.Index(ranks, r.recheck(target, since, delay, followed)))
	}
	return ranks[worst]
}
