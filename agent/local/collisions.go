package local

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/internal/registration"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Check IDs are unique on a node, but some libraries use one ID for every instance. If a check simply replaced
// that of another owner, the other instance would look healthy forever. One of the two checks therefore moves
// to a qualified ID. The owner of a check is the ID of its instance, or "" for the node.

// holder returns the check that has an ID once the plan so far is applied, or nil.
func (p *plan) holder(id string) *localCheck {
	if c := p.checks[id]; c != nil || p.reload { // a load plans every check that remains
		return c
	}
	return p.check(id)
}

// qualifiedID returns the ID that a check has instead of a contested one.
func (p *plan) qualifiedID(id, owner string) string {
	for id += "~" + cmp.Or(owner, "node"); ; id += "~" {
		if c := p.holder(id); c == nil || c.def.ServiceID == owner {
			return id
		}
	}
}

// place adds a check to the plan. The later check takes a contested ID, because its client's sessions name that ID.
// It gives way only to a TTL check, whose client reports to that ID. A load places clients' checks last.
func (p *plan) place(c *localCheck) error {
	id, owner := c.def.ID, c.def.ServiceID
	other, renamed := p.holder(id), p.ownedCheck(p.qualifiedID(id, owner), owner)
	c.previous = cmp.Or(p.ownedCheck(id, owner), renamed)
	if other != nil && p.conflicts(c, other) {
		isKept := p.reload && c.source == fromClient // the configuration's TTL checks take precedence over a client's
		if other.def.Kind() == check.TTL && (c.def.Kind() != check.TTL || isKept) {
			return p.moveToQualifiedID(c)
		}
		if err := p.moveToQualifiedID(other); err != nil {
			return err
		}
	}
	if renamed != nil {
		p.obsolete = append(p.obsolete, renamed.def.ID)
	}
	p.checks[id] = c
	return nil
}

// conflicts reports whether two checks with one ID must both remain. Otherwise c replaces the other one: it has the same
// owner, or a client moves its check between the node and an instance. An ID that instances share is not such a move.
func (p *plan) conflicts(c, other *localCheck) bool {
	owner, holder := c.def.ServiceID, other.def.ServiceID
	return owner != holder && ((owner != "" && holder != "") || p.reload || other.source != fromClient || len(p.displacedBy(other)) > 0)
}

// ownedCheck returns a check as it is before the change, or nil unless it has the given owner.
func (p *plan) ownedCheck(id, owner string) *localCheck {
	if c := p.check(id); c != nil && c.def.ServiceID == owner {
		return c
	}
	return nil
}

// canInherit reports whether the status and sessions of the check that had c's ID are valid for c. With another owner,
// that requires the same reports, or the same probe unless it moves between services.
func (c *localCheck) canInherit(old *localCheck) bool {
	from, to := old.row.ServiceName, c.row.ServiceName
	return old.def.ServiceID == c.def.ServiceID ||
		(old.def.Kind() == check.TTL && c.def.Kind() == check.TTL) ||
		(sameProbe(&old.def, &c.def) && (from == to || from == "" || to == ""))
}

// moveToQualifiedID adds a copy of a check under its qualified ID. A TTL check would get no reports there, so it leaves
// a placeholder. That keeps the instance in discovery, unless the check had failed.
func (p *plan) moveToQualifiedID(c *localCheck) error {
	p.table.mu.Lock()
	d, row, hasResult := c.def, *c.row, c.basis != declared
	p.table.mu.Unlock()
	id := p.qualifiedID(d.ID, d.ServiceID)
	if len(id) > health.MaxText {
		return registration.Invalid("Invalid check ID %.64q: another instance uses it, and with the service ID it has %d bytes; the limit is %d", d.ID, len(id), health.MaxText)
	}
	if p.check(id) == nil {
		p.cfg.Logger.Warn("several instances use one check ID; give each check its own", "check", d.ID, "service", d.ServiceID, "new_id", id)
	}
	d.ID, row.ID = id, id
	moved := &localCheck{row: &row, def: d, previous: cmp.Or(c.previous, p.ownedCheck(c.def.ID, d.ServiceID))}
	if d.Kind() == check.TTL {
		if d.ServiceID == "" {
			return nil // the node is still checked by gossip
		}
		status := health.Passing
		if row.Status == health.Critical && hasResult {
			status = health.Critical
		}
		moved = p.cfg.newPlaceholder(check.Definition{
			ID: id, Name: d.Name, ServiceID: d.ServiceID, Token: d.Token, Status: status, Timeout: d.TTL, DeregisterCriticalServiceAfter: d.DeregisterCriticalServiceAfter,
			Notes: fmt.Sprintf("Another registration on this node has taken the ID of the TTL check %.128q, so reports no longer count for this instance. "+
				"Give each check its own ID, and register the instance again with ?replace-existing-checks.", c.def.ID),
		})
		moved.row.ServiceName, moved.row.ServiceTags = row.ServiceName, row.ServiceTags
	}
	moved.source, p.checks[id] = c.source, moved
	if p.reload && c.source == fromClient { // a load writes no other definitions
		p.store.drop(&p.files, checksFolder, c.def.ID)
		return p.persistCheck(moved)
	}
	return nil
}

// newPlaceholder returns a check of type [check.Displaced]. Its definition has the TTL as its Timeout, because one with
// a TTL would run. That is zero if release 0.8 stored it.
func (c *Config) newPlaceholder(d check.Definition) *localCheck {
	placeholder := c.newCheck(d, nil, true, fromClient)
	placeholder.row.Type, placeholder.row.Timeout = check.Displaced, ""
	return placeholder
}

// sharedID returns the ID that the check of an instance has given up, if its own is a qualified one.
func (c *localCheck) sharedID() (string, bool) {
	id, ok := strings.CutSuffix(c.def.ID, "~"+c.def.ServiceID)
	return id, ok && c.def.ServiceID != ""
}

// displacedBy returns the checks of other instances that have given way to a check, ordered by ID.
func (p *plan) displacedBy(c *localCheck) (others []*localCheck) {
	for id := range p.table.qualified[c.def.ID] {
		if p.table.checks[id].def.ServiceID != c.def.ServiceID {
			others = append(others, p.check(id))
		}
	}
	slices.SortFunc(others, func(a, b *localCheck) int { return cmp.Compare(a.def.ID, b.def.ID) })
	return others
}

// releaseID plans a client's removal of a check. If other instances use the same ID, the request may come from one
// of them, so the check continues.
func (p *plan) releaseID(c *localCheck) {
	if len(p.displacedBy(c)) == 0 {
		p.removeCheck(c.def.ID)
	}
}

// releaseService plans the removal of an instance. Each of its TTL checks returns to an instance that it has displaced,
// whose client still reports to that ID.
func (p *plan) releaseService(id string) error {
	for _, checkID := range p.table.checksOf(id) {
		c := p.check(checkID)
		if c.def.Kind() != check.TTL {
			continue
		}
		others := p.displacedBy(c)
		p.table.mu.Lock()
		i := slices.IndexFunc(others, func(other *localCheck) bool { return other.row.Type == check.Displaced })
		p.table.mu.Unlock()
		if i < 0 {
			continue
		}
		d := others[i].def
		p.removeCheck(d.ID)
		d.ID, d.TTL, d.Timeout, d.Notes = checkID, cmp.Or(d.Timeout, c.def.TTL), 0, ""
		p.checks[checkID] = p.cfg.newCheck(d, p.service(d.ServiceID), true, others[i].source)
		p.checks[checkID].keepsFailure = d.Status == health.Critical
		if p.store.drop(&p.files, stateFolder, checkID); others[i].source != fromClient {
			p.store.drop(&p.files, checksFolder, checkID)
		}
	}
	p.removeService(id)
	return p.finishChecks()
}

// reassigned returns the IDs whose runners and state files do not belong to the checks that a plan gives them.
func (t *table) reassigned(p *plan) (ids []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, c := range p.checks {
		if old := t.checks[id]; c.predecessor(old) != old {
			ids = append(ids, id)
		}
	}
	return ids
}

// vacate schedules the removal of an instance's check from the catalog, before its ID is written for a new
// owner. That ends the sessions that name it, and the new owner's token need not cover both. The caller must hold t.mu.
func (t *table) vacate(row *health.Check, token string, by mvcc.Origin) {
	t.vacated[row.ID] = t.removed(row.ServiceName, token, by)
}

// awaitsWrite reports whether a check exists, and the catalog has not accepted its current version.
func (t *table) awaitsWrite(id string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.checks[id]
	return c != nil && (!c.synced || c.refused)
}

// vacateIDs frees the check IDs that pass to another instance. It first writes the renamed checks, because their
// instances would look healthy without them.
func (w *writer) vacateIDs(ctx context.Context) error {
	vacated := w.copyGone(w.table.vacated)
	if len(vacated) == 0 {
		return nil
	}
	isRenamed := func(c *localCheck) bool { _, ok := c.sharedID(); return ok }
	if err := w.writeChecks(ctx, isRenamed); err != nil {
		return err
	}
	for id, gone := range vacated {
		err := w.throttle.try(gone.service, func() error {
			if w.table.awaitsWrite(id) {
				if _, err := w.deregister(ctx, gone, &catalog.Deregister{Node: w.table.name, CheckID: id}); err != nil {
					return fmt.Errorf("cannot deregister check %q: %w", id, err)
				}
			}
			w.dropRemoval(w.table.vacated, id, gone)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
