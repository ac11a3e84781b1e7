package local

import (
	"maps"
	"slices"
	"time"

	"github.com/muster-sd/muster/health/check"
)

// Recheck calls [check.Runner.Recheck] for the checks of an instance or, without an ID, for all checks. It returns the
// findings by check ID.
func (r *Registry) Recheck(serviceID string, since time.Time) map[string]check.Finding {
	r.change.RLock()
	defer r.change.RUnlock()
	ids, unsynced := r.table.toRecheck(serviceID)
	findings := make(map[string]check.Finding, len(ids))
	for i, id := range ids {
		found := r.recheck(id, since, min(time.Duration(i)*startStagger, maxFirstDelay), map[string]bool{})
		if (found == check.Passed || found == check.Warned) && unsynced[id] { // the catalog may have the address of the previous process
			found = check.Pending
		}
		findings[id] = found
	}
	return findings
}

// toRecheck returns the sorted IDs of the selected checks, and those whose instance differs from the catalog's.
// It omits instances that the servers have rejected.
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

// recheck returns the finding of one check. An alias of a local instance has the worst finding of that instance's
// checks, and followed ends a cycle of those. The caller holds the change lock, but not the table's, which a TTL
// check takes while it holds its own.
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
