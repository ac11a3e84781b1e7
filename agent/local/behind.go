package local

import (
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// isBehind reports whether the catalog may still list an instance as available although a local
// change has taken it out of discovery, because that change has not been written yet. Such a change
// is a failed check, a warning with weight 0, a deregistration, a new name or address, or a removed
// tag.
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

// mayBeAvailable reports whether the catalog may list an instance as available: the catalog has the
// instance, and has no current check result that excludes it. Node-level checks are not considered.
// The caller must hold t.mu.
func (t *table) mayBeAvailable(id string) bool {
	listed, _ := t.exclusion(id)
	return t.services[id] != nil && t.services[id].published != nil && !listed
}

// exclusion examines the checks that currently exclude an instance from discovery: critical checks,
// and warnings if the instance's warning weight is 0. owner is the instance's ID, or "" for the
// node-level checks.
//
// listed is true if the catalog already has such a status. pending is true if such a status has yet
// to be written. The caller must hold t.mu.
func (t *table) exclusion(owner string) (listed, pending bool) {
	s := t.services[owner]
	for id := range t.owned[owner] {
		c := t.checks[id]
		warns := c.row.Status == health.Warning && s != nil && s.row.Weights.Warning == 0
		switch {
		case warns && s.published != nil && s.published.Weights.Warning != 0:
			// The warning takes the instance out of discovery only once the instance's new warning
			// weight of 0 has reached the catalog.
			pending = pending || !s.synced
		case warns || c.row.Status == health.Critical:
			listed, pending = listed || c.statusListed, pending || !c.synced
		}
	}
	return listed, pending
}

// retracts reports whether replacing an instance's row old with next invalidates earlier lookup
// results. That is the case if the service name, the address or a port changes (see [hasMoved]), or
// if a tag is removed.
func retracts(old, next *catalog.Service) bool {
	isDropped := func(tag string) bool { return !slices.Contains(next.Tags, tag) }
	return hasMoved(old, next) || slices.ContainsFunc(old.Tags, isDropped)
}
