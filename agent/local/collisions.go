package local

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/internal/registration"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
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

// place adds a check to the plan. A TTL check takes a contested ID, because its client reports to that ID.
// Any other check gives way, and then keeps its qualified ID, also after the other owner has gone.
func (p *plan) place(c *localCheck) error {
	id, owner, isTTL := c.def.ID, c.def.ServiceID, c.def.Kind() == check.TTL
	other, earlier := p.holder(id), p.check(p.qualifiedID(id, owner))
	if before := p.check(id); other == nil && !isTTL && before != nil && p.services[before.def.ServiceID] != nil {
		other = before // a reload does not pass an ID, and with it a status, from one remaining instance to another
	}
	contested, hasMoved := other != nil && other.def.ServiceID != owner, earlier != nil && earlier.def.ServiceID == owner
	givesWay := !isTTL && (contested || hasMoved)
	if p.reload && !c.fromFile { // a client's check keeps its ID, unless a TTL check in the configuration needs it
		givesWay = contested && other.def.Kind() == check.TTL
	}
	switch {
	case givesWay:
		return p.moveAside(c)
	case contested:
		if err := p.moveAside(other); err != nil {
			return err
		}
	}
	if hasMoved {
		p.obsolete = append(p.obsolete, earlier.def.ID)
	}
	p.checks[id] = c
	return nil
}

// moveAside adds a copy of a check under its qualified ID. A TTL check would get no reports there, so it leaves
// a placeholder. That keeps the instance in discovery, unless the check had failed.
func (p *plan) moveAside(c *localCheck) error {
	p.table.mu.Lock()
	d, row, hasResult := c.def, *c.row, c.spoke || c.saved
	p.table.mu.Unlock()
	id := p.qualifiedID(d.ID, d.ServiceID)
	if len(id) > health.MaxText {
		return registration.Invalid("Invalid check ID %.64q: another instance uses it, and with the service ID it has %d bytes; the limit is %d", d.ID, len(id), health.MaxText)
	}
	if p.check(id) == nil {
		p.cfg.Logger.Warn("several instances use one check ID; give each check its own", "check", d.ID, "service", d.ServiceID, "new_id", id)
	}
	d.ID, row.ID = id, id
	moved := &localCheck{row: &row, def: d}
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
	moved.fromFile, p.checks[id] = c.fromFile, moved
	if p.reload && !c.fromFile { // a load writes no other definitions
		p.store.drop(&p.files, checksFolder, c.def.ID)
		return p.keep(moved)
	}
	return nil
}

// newPlaceholder returns a check of type [check.Displaced]. Its definition has the TTL as its Timeout, because one with
// a TTL would run. That is zero if release 0.8 stored it.
func (c *Config) newPlaceholder(d check.Definition) *localCheck {
	placeholder := c.newCheck(d, nil, true, false)
	placeholder.row.Type, placeholder.row.Timeout = check.Displaced, ""
	return placeholder
}

// sharedID returns the ID that the check of an instance has given up, if its own is a qualified one.
func (c *localCheck) sharedID() (string, bool) {
	id, ok := strings.CutSuffix(c.def.ID, "~"+c.def.ServiceID)
	return id, ok && c.def.ServiceID != ""
}

// sharers returns the checks of other instances that have given way to a check, ordered by ID.
func (p *plan) sharers(c *localCheck) (others []*localCheck) {
	for id := range p.table.qualified[c.def.ID] {
		if p.table.checks[id].def.ServiceID != c.def.ServiceID {
			others = append(others, p.check(id))
		}
	}
	slices.SortFunc(others, func(a, b *localCheck) int { return cmp.Compare(a.def.ID, b.def.ID) })
	return others
}

// releaseID plans a client's removal of a check. If other instances use the same ID, the request may come from one
// of them, so the check continues: a TTL check under its ID, and any other under its qualified ID.
func (p *plan) releaseID(c *localCheck) error {
	isShared := len(p.sharers(c)) > 0
	if isShared && c.def.Kind() == check.TTL {
		return nil
	}
	if p.removeCheck(c.def.ID); isShared {
		if err := p.moveAside(c); err != nil {
			return err
		}
	}
	return p.keepChecks()
}

// releaseService plans the removal of an instance. Each of its TTL checks returns to an instance that it has displaced,
// whose client still reports to that ID.
func (p *plan) releaseService(id string) error {
	for _, checkID := range p.table.checksOf(id) {
		c := p.check(checkID)
		if c.def.Kind() != check.TTL {
			continue
		}
		others := p.sharers(c)
		p.table.mu.Lock()
		i := slices.IndexFunc(others, func(other *localCheck) bool { return other.row.Type == check.Displaced })
		p.table.mu.Unlock()
		if i < 0 {
			continue
		}
		d := others[i].def
		p.removeCheck(d.ID)
		d.ID, d.TTL, d.Timeout, d.Notes = checkID, cmp.Or(d.Timeout, c.def.TTL), 0, ""
		p.checks[checkID] = p.cfg.newCheck(d, p.service(d.ServiceID), true, others[i].fromFile)
		p.checks[checkID].keepsFailure = d.Status == health.Critical
		if p.store.drop(&p.files, stateFolder, checkID); others[i].fromFile {
			p.store.drop(&p.files, checksFolder, checkID)
		}
	}
	p.removeService(id)
	return p.keepChecks()
}
