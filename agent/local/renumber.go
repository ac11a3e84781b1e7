package local

import (
	"maps"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/internal/registration"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

// An edit of an instance's list of checks changes their default IDs. The functions in this file make each result follow
// its check, as [registration.Predecessors] decides.

// definitions returns the checks that a plan defines together with their instances, by instance ID.
func (p *plan) definitions() map[string][]*check.Definition {
	lists := map[string][]*check.Definition{}
	for _, c := range p.checks {
		if s := p.services[c.def.ServiceID]; s != nil && s.source != fromLabels && c.def.Kind() != "" {
			lists[s.row.ID] = append(lists[s.row.ID], &c.def)
		}
	}
	return lists
}

// linkRenumbered sets the predecessors of the checks that a plan gives other IDs.
func (t *table) linkRenumbered(p *plan) {
	gone := map[string]bool{}
	for _, id := range p.goneChecks {
		gone[id] = true
	}
	for instance, after := range p.definitions() {
		for id, from := range registration.Predecessors(instance, t.formerChecks(instance, gone), after) {
			p.checks[id].previous, p.checks[id].renumbered = t.checks[from], true
		}
	}
}

// formerChecks describes the checks of an instance before a plan that removes the IDs in gone.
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

// assignResults takes the saved results by their IDs, and returns them by the IDs that their checks have now.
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

// identify adds what can be inferred to a record of release 0.12 or earlier: the instance, and the subject of a TTL check.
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

// saveRenumbered stores saved results under their new IDs, before the first runs of other checks overwrite them.
func (l *loading) saveRenumbered() {
	for id, c := range l.checks {
		if c.saved != nil && c.listedAs != "" {
			l.store.saveState(id, func() *stateRecord { return c.label(*c.saved) })
		}
	}
}

// label returns a result as the record of this check.
func (c *localCheck) label(r stateRecord) *stateRecord {
	r.CheckID, r.ServiceID, r.Identity = c.def.ID, c.def.ServiceID, registration.IdentityOf(&c.def)
	return &r
}

// failureOf returns the saved result of a check that continues the failure of one with another subject, and perhaps kind.
func failureOf(d *check.Definition, output string) *stateRecord {
	r := &stateRecord{Status: health.Critical, Output: output}
	if d.Kind() == check.TTL {
		r.Expires = time.Now().Unix()
	}
	return r
}
