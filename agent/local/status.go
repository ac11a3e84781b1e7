package local

import (
	"context"
	"fmt"
	"reflect"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/kv/mvcc"
)

// UpdateTTL sets the status and output of a TTL check and begins its time anew.
func (r *Registry) UpdateTTL(_ context.Context, o mvcc.WriteOptions, id string, status health.Status, output string) error {
	if !known(status) {
		return invalid("Invalid check status: '%s'", status)
	}
	if err := r.updateTTL(o, id, status, output); err != nil {
		return err
	}
	r.runners.keepState(id)
	return nil
}

func (r *Registry) updateTTL(o mvcc.WriteOptions, id string, status health.Status, output string) error {
	r.change.RLock()
	defer r.change.RUnlock()
	c := r.checks[id]
	if c == nil {
		return unknownCheck(id)
	}
	if c.def.Kind() != check.TTL {
		return &mvcc.Error{Code: mvcc.Internal, Text: fmt.Sprintf("CheckID %q does not have associated TTL", id)}
	}
	r.table.setCaller(c, o.Origin, status)
	defer r.table.setCaller(c, mvcc.Origin{}, "")
	if c.runner == nil || !c.runner.Update(status, output) { // time begins with Run
		r.runners.publish(id, status, c.def.CutOutput(output, r.cfg.CheckOutputMaxSize))
	}
	return nil
}

func known(status health.Status) bool {
	return status == health.Passing || status == health.Warning || status == health.Critical
}

// turn notes that the status has just changed.
func (c *localCheck) turn(now time.Time) {
	c.critical = time.Time{}
	if c.row.Status == health.Critical {
		c.critical = now
	}
	c.since = now
	if len(c.turns) == MaxFlaps {
		c.turns = c.turns[:copy(c.turns, c.turns[1:])]
	}
	c.turns = append(c.turns, now)
}

// flaps is how often the status changed within the window that ends now.
func (c *localCheck) flaps(now time.Time) int {
	recent := 0
	for _, at := range c.turns {
		if now.Sub(at) <= FlapWindow {
			recent++
		}
	}
	return recent
}

// CheckState is what this agent knows of a check beyond what the catalog holds.
type CheckState struct {
	Check *health.Check // shared: nobody may write to it
	// Since is when the status changed last, or when the check was registered, as
	// this process saw it.
	Since time.Time
	// Flaps is how often the status changed within [FlapWindow], at most
	// [MaxFlaps].
	Flaps int
	// RemoveAt is when the check's instance will be removed, by the first sweep
	// after it, if the check stays critical. Zero means it will not.
	RemoveAt time.Time
	// FromFile is whether a file of the configuration defines the check.
	FromFile bool
	// Synced is whether the catalog knows of the check as it is, but for output
	// that waits.
	Synced bool
}

// state is what is known of the check. The table's lock is held.
func (c *localCheck) state(now time.Time) CheckState {
	return CheckState{Check: c.row, Since: c.since, Flaps: c.flaps(now), RemoveAt: c.removeAt(),
		FromFile: c.fromFile, Synced: c.synced && !c.refused}
}

// removeAt is when the check will have been critical for long enough that its
// instance is removed, or zero.
func (c *localCheck) removeAt() time.Time {
	after := c.def.DeregisterCriticalServiceAfter
	if after <= 0 || c.row.ServiceID == "" || c.critical.IsZero() {
		return time.Time{}
	}
	return c.critical.Add(max(after, check.MinDeregisterAfter))
}

// sameProbe reports whether two definitions ask for the same runs.
func sameProbe(a, b *check.Definition) bool {
	x, y := *a, *b
	for _, d := range []*check.Definition{&x, &y} {
		if d.AliasNode == "" { // the others do not read the catalog
			d.Token = ""
		}
		d.Name, d.Notes, d.ServiceID, d.Status = "", "", "", ""
		d.DeregisterCriticalServiceAfter = 0
	}
	return reflect.DeepEqual(x, y)
}
