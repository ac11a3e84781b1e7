package local

import (
	"context"
	"reflect"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/registration"
	"github.com/muster-sd/muster/internal/mvcc"
)

// UpdateTTL sets the status and output of a TTL check and resets its TTL. It waits briefly until
// the update is saved. It also waits for a new status to reach the catalog, because the caller may
// go on to create a session that depends on the check. Both waits together end after maxSaveWait, so
// UpdateTTL succeeds even if the disk or the servers hang.
func (r *Registry) UpdateTTL(ctx context.Context, o mvcc.WriteOptions, id string, status health.Status, output string) error {
	if !isKnownStatus(status) {
		return registration.Invalid("Invalid check status: '%s'", status)
	}
	before := r.table.Check(id)
	if err := r.updateTTL(o, id, status, output); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, maxSaveWait)
	defer cancel()
	r.runners.saveState(id)
	r.store.awaitState(id)
	if before == nil || before.Status != status {
		r.syncer.await(ctx)
	}
	return nil
}

func (r *Registry) updateTTL(o mvcc.WriteOptions, id string, status health.Status, output string) error {
	r.switching.RLock()
	defer r.switching.RUnlock()
	c := r.checks[id]
	if c == nil {
		return health.UnknownCheck(id)
	}
	if c.def.Kind() != check.TTL {
		return health.NoTTL(id)
	}
	r.table.setCaller(c, o.Origin, status)
	defer r.table.setCaller(c, mvcc.Origin{}, "")
	// Before Run is called, the check has no runner and no TTL timer, so record the status
	// directly.
	if c.runner == nil || !c.runner.Update(status, output) {
		r.runners.publish(id, status, c.def.CutOutput(output, r.cfg.CheckOutputMaxSize), false)
	}
	return nil
}

func isKnownStatus(status health.Status) bool {
	return status == health.Passing || status == health.Warning || status == health.Critical
}

// isPolled reports whether the check runs at an interval.
func (c *localCheck) isPolled() bool {
	kind := c.def.Kind()
	return kind != "" && kind != check.TTL && kind != check.Alias
}

// isStarting reports whether the check's target may still be starting: the check is critical now,
// or its initial status is critical and it has only inherited a better one. The caller must hold
// the table's lock.
func (c *localCheck) isStarting() bool {
	return c.def.Status == health.Critical || c.row.Status == health.Critical
}

// recordStatusChange updates the check's timestamps and flap history after its status has changed
// at the time now.
func (c *localCheck) recordStatusChange(now time.Time) {
	c.criticalSince, c.statusListed = time.Time{}, false
	if c.row.Status == health.Critical {
		c.criticalSince = now
	}
	c.since = now
	if len(c.statusChanges) == MaxFlaps {
		c.statusChanges = c.statusChanges[:copy(c.statusChanges, c.statusChanges[1:])]
	}
	c.statusChanges = append(c.statusChanges, now)
}

// flaps returns the number of status changes in the [FlapWindow] that ends at now.
func (c *localCheck) flaps(now time.Time) int {
	recent := 0
	for _, at := range c.statusChanges {
		if now.Sub(at) <= FlapWindow {
			recent++
		}
	}
	return recent
}

// CheckState is the agent-local state of a check, which the catalog does not store.
type CheckState struct {
	Check *health.Check // shared; must not be modified
	// Since is the time of the last status change or of the check's registration, as observed by
	// this process.
	Since time.Time
	// Flaps is the number of status changes within [FlapWindow], up to [MaxFlaps].
	Flaps int
	// RemoveAt is the time after which the next sweep removes the instance if the check stays
	// critical. It is zero if no removal is scheduled.
	RemoveAt time.Time
	// FromFile reports whether the check is defined in a configuration file or by a container's
	// labels.
	FromFile bool
	// Synced reports whether the catalog is up to date for the check, ignoring deferred output.
	Synced bool
}

// CheckState returns the state of a check that is registered at this agent.
func (r *Registry) CheckState(id string) (state CheckState, ok bool) {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	if c := r.checks[id]; c != nil {
		return c.state(time.Now()), true
	}
	return CheckState{}, false
}

// state returns the agent-local state of the check. The caller must hold the table's lock.
func (c *localCheck) state(now time.Time) CheckState {
	return CheckState{Check: c.row, Since: c.since, Flaps: c.flaps(now), RemoveAt: c.removeAt(),
		FromFile: c.source != fromClient, Synced: c.synced && !c.refused}
}

// removeAt returns the time at which the check will have been critical long enough for its instance
// to be removed, or zero if no removal is scheduled.
func (c *localCheck) removeAt() time.Time {
	after := c.def.DeregisterCriticalServiceAfter
	if after <= 0 || c.row.ServiceID == "" || c.criticalSince.IsZero() || !c.pausedSince.IsZero() {
		return time.Time{}
	}
	return c.criticalSince.Add(max(after, check.MinDeregisterAfter))
}

// sameProbe reports whether two definitions run the same probe on the same schedule.
func sameProbe(a, b *check.Definition) bool {
	if reflect.DeepEqual(a, b) {
		return true // the usual case in a reload, for which the copies below would be much garbage
	}
	x, y := *a, *b
	for _, d := range []*check.Definition{&x, &y} {
		// The token matters only for an alias check with an AliasNode, which uses it to read the
		// catalog.
		if d.AliasNode == "" {
			d.Token = ""
		}
		d.Name, d.Notes, d.ServiceID, d.Status = "", "", "", ""
		d.DeregisterCriticalServiceAfter = 0
	}
	return reflect.DeepEqual(x, y)
}
