package local

import (
	"context"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

// After the agent starts, a check from a configuration file has the initial status from its
// definition, which says nothing about the health of its target. The functions in this file make
// alias checks and API requests wait, so that they do not mistake that status for a real result.

// lacksResult reports whether c is a check from a configuration file that has not run yet, and has
// no result from before the restart either. It is false for TTL checks.
func (c *localCheck) lacksResult() bool {
	isBlank := c.basis != declared && c.basis != observed && health.AwaitsResult(c.row.Status, c.row.Output)
	return c.source != fromClient && c.def.Kind() != check.TTL && (c.basis == undecided || isBlank)
}

// delaysAliases reports whether local alias checks must wait for this check's first result. If they
// did not wait, they would copy this check's provisional status and publish it as a real result.
// They do not wait for a first run that may be a whole interval away; see [assumesHealth].
func (c *localCheck) delaysAliases() bool {
	return c.isProvisional() && (c.basis == undecided || (c.row.Status != health.Critical && !assumesHealth(&c.def, c.source)))
}

// AwaitChecks waits until the checks of the selected instances have a meaningful status: either a
// new result, or the status that the catalog recorded before the agent started. id and name select
// the instances as in Instances. It waits only during the first [startWait] after the agent's
// start.
func (t *table) AwaitChecks(ctx context.Context, id, name string) {
	remaining := time.Until(t.created.Add(startWait))
	if remaining <= 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, remaining)
	defer cancel()
	for changed := t.unknownStatus(id, name); changed != nil; changed = t.unknownStatus(id, name) {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// unknownStatus returns nil if no check of the selected instances lacks a result. Otherwise it
// returns a channel that is closed when such a check may have got its result.
func (t *table) unknownStatus(id, name string) <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.selected(id, name) {
		for _, owner := range []string{"", s.row.ID} {
			for checkID := range t.owned[owner] {
				if t.checks[checkID].lacksResult() {
					return t.notifiers.wait(topic{healthOf, owner})
				}
			}
		}
	}
	return nil
}

// dependsOn reports whether c is a local alias check whose result depends on the check with the given ID,
// directly or through other alias checks. The caller must hold t.mu.
func (t *table) dependsOn(c *localCheck, id string, visited map[string]bool) bool {
	target := c.def.AliasService
	if c.def.Kind() != check.Alias || c.def.AliasNode != "" || visited[target] {
		return false
	}
	visited[target] = true
	for other := range t.owned[target] {
		if other == id || t.dependsOn(t.checks[other], id, visited) {
			return true
		}
	}
	return false
}
