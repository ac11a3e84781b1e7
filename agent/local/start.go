package local

import (
	"context"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

// After a start, a check from a file has its configured status, which says nothing about its target. The functions
// in this file keep readers from taking that status for a result.

// lacksResult reports whether a check from a file has neither run nor got an earlier result.
func (c *localCheck) lacksResult() bool {
	isBlank := c.basis != declared && c.basis != observed && health.AwaitsResult(c.row.Status, c.row.Output)
	return c.source != fromClient && c.def.Kind() != check.TTL && (c.basis == undecided || isBlank)
}

// delaysAliases reports whether local alias checks wait for the check's first result. They would otherwise turn
// its provisional status into a result of their own.
func (c *localCheck) delaysAliases() bool {
	return c.isProvisional() && (c.basis == undecided || c.row.Status != health.Critical)
}

// AwaitChecks waits until the checks of the instances that Instances would return have a result, or the status
// that the catalog recorded before the agent started. It waits only during the first seconds after that start.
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

// unknownStatus returns nil if AwaitChecks has nothing to wait for, and otherwise a channel that is closed when
// that may have changed.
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
