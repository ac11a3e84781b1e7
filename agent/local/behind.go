package local

import (
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// isBehind reports whether a change that takes an instance out of discovery awaits its write.
func (t *table) isBehind() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	nodeListed, nodePending := t.exclusion("")
	if nodeListed {
		return false
	}
	for _, gone := range t.goneServices {
		if gone.mayBeAvailable {
			return true
		}
	}
	if nodePending {
		for id := range t.services {
			if t.mayBeAvailable(id) {
				return true
			}
		}
	}
	for id := range t.touched {
		_, pending := t.exclusion(id)
		if s := t.services[id]; t.mayBeAvailable(id) && (pending || (!s.synced && retracts(s.published, s.row))) {
			return true
		}
	}
	return false
}

// mayBeAvailable reports whether the catalog may have an instance as available, apart from its node's checks. The caller must hold t.mu.
func (t *table) mayBeAvailable(id string) bool {
	listed, _ := t.exclusion(id)
	return t.services[id] != nil && t.services[id].published != nil && !listed
}

// exclusion reports whether the catalog has a current result that excludes an instance, or the whole node for "", and
// whether such a result awaits its write. The caller must hold t.mu.
func (t *table) exclusion(owner string) (listed, pending bool) {
	s := t.services[owner]
	for id := range t.owned[owner] {
		c := t.checks[id]
		warns := c.row.Status == health.Warning && s != nil && s.row.Weights.Warning == 0
		switch {
		case warns && s.published != nil && s.published.Weights.Warning != 0: // the catalog still has the previous weight
			pending = pending || !s.synced
		case warns || c.row.Status == health.Critical:
			listed, pending = listed || c.statusListed, pending || !c.synced
		}
	}
	return listed, pending
}

// retracts reports whether a lookup that returns one version of an instance must no longer do so after the next.
func retracts(old, next *catalog.Service) bool {
	isDropped := func(tag string) bool { return !slices.Contains(next.Tags, tag) }
	return hasMoved(old, next) || slices.ContainsFunc(old.Tags, isDropped)
}
