package local

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/registration"
)

// A check without an explicit ID gets a default ID from its position in the instance's list of
// checks, such as service:web:2. Adding, removing or reordering checks therefore renumbers them.
// The functions in this file move each result to the new ID of its check.
// [registration.Predecessors] matches the old checks with the new ones.

// definitions returns the definitions of the planned checks whose instance is in the plan too, by
// instance ID. It omits the checks of containers, and checks that never run.
func (p *plan) definitions() map[string][]*check.Definition {
	lists := map[string][]*check.Definition{}
	for _, c := range p.checks {
		if s := p.services[c.def.ServiceID]; s != nil && s.source != fromLabels && c.def.Kind() != "" {
			lists[s.row.ID] = append(lists[s.row.ID], &c.def)
		}
	}
	return lists
}

// linkRenumbered finds the checks in a plan that must not inherit the status of the check that had
// their ID. It sets their previous and renumbered fields.
func (t *table) linkRenumbered(p *plan) {
	gone := map[string]bool{}
	for _, id := range p.goneChecks {
		gone[id] = true
	}
	for instance, after := range p.definitions() {
		if t.hasExactly(instance, after) {
			continue
		}
		for id, from := range registration.Predecessors(instance, t.formerChecks(instance, gone), after) {
			p.checks[id].previous, p.checks[id].renumbered = t.checks[from], true
		}
	}
}

// hasExactly reports whether an instance already has these checks and no others. Each check then
// keeps its own result, and the costly matching is unnecessary.
func (t *table) hasExactly(instance string, checks []*check.Definition) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.owned[instance]) == len(checks) && !slices.ContainsFunc(checks, func(d *check.Definition) bool {
		old := t.checks[d.ID]
		return old == nil || !reflect.DeepEqual(&old.def, d)
	})
}

// formerChecks describes the checks that an instance has before a plan is applied. gone holds the
// check IDs that the plan removes.
func (t *table) formerChecks(instance string, gone map[string]bool) (checks []registration.FormerCheck) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id := range t.owned[instance] {
		if c := t.checks[id]; c.def.Kind() != "" {
			hasFailed := c.row.Status == health.Critical && c.basis != undecided
			checks = append(checks, registration.FormerCheck{
				ID: id, Identity: registration.IdentityOf(&c.def), Failed: hasFailed, Remains: !gone[id],
			})
		}
	}
	return checks
}

// assignResults maps saved results to the current IDs of their checks. saved is keyed by the check
// IDs from before the restart. The returned map has a nil value for an ID whose check must not use
// the result saved under that ID.
func (l *loading) assignResults(saved map[string]*stateRecord) map[string]*stateRecord {
	before, now := map[string][]registration.FormerCheck{}, time.Now().Unix()
	for id, r := range saved {
		if r.Identity.Subject == "" {
			l.identify(r)
		}
		owner := r.ServiceID
		before[owner] = append(before[owner], registration.FormerCheck{
			ID: id, Identity: r.Identity, Failed: r.Status == health.Critical || r.expired(now), Remains: l.checks[id] != nil,
		})
	}
	assigned := maps.Clone(saved)
	for instance, after := range l.definitions() {
		for id, from := range registration.Predecessors(instance, before[instance], after) {
			assigned[id] = saved[from]
		}
	}
	return assigned
}

// identify fills in fields that a record from release 0.12 or earlier lacks, as far as they can be
// inferred: the ID of the check's instance and, for a TTL check, Identity.Subject.
func (l *loading) identify(r *stateRecord) {
	if r.Expires != 0 {
		r.Identity.Subject = registration.IdentityOf(&check.Definition{TTL: time.Second}).Subject
	}
	rest, isDefault := strings.CutPrefix(r.CheckID, "service:")
	switch end := strings.LastIndex(rest, ":"); {
	case l.checks[r.CheckID] != nil:
		r.ServiceID = l.checks[r.CheckID].def.ServiceID
	case isDefault && l.rows[rest] == nil && end >= 0:
		r.ServiceID = rest[:end]
	}
}

// saveRenumbered saves the results of renumbered checks under their new IDs. Otherwise the check
// that now has the old ID would overwrite the only copy at its first run.
func (l *loading) saveRenumbered() {
	for id, c := range l.checks {
		if c.saved != nil && c.listedAs != "" {
			l.store.saveState(id, func() *stateRecord { return c.label(*c.saved) })
		}
	}
}

// label returns a copy of r with the ID, instance ID and identity of this check.
func (c *localCheck) label(r stateRecord) *stateRecord {
	r.CheckID, r.ServiceID, r.Identity = c.def.ID, c.def.ServiceID, registration.IdentityOf(&c.def)
	return &r
}

// failureOf returns a critical saved result for the check d. It is used when d inherits the failure
// of an earlier check that had another target, and perhaps another kind.
func failureOf(d *check.Definition, output string) *stateRecord {
	r := &stateRecord{Status: health.Critical, Output: output}
	if d.Kind() == check.TTL {
		r.Expires = time.Now().Unix()
	}
	return r
}
