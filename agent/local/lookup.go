package local

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

// Instances returns the instance with the given ID or, if id is empty, all instances of the named
// service, sorted by ID. Each entry has the node-level checks and the instance's checks, but its
// Node field is nil.
func (t *table) Instances(id, name string) (entries []health.Entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.selected(id, name) {
		entries = append(entries, health.Entry{Service: s.row, Checks: append(t.rowsOf(""), t.rowsOf(s.row.ID)...)})
	}
	slices.SortFunc(entries, func(a, b health.Entry) int { return strings.Compare(a.Service.ID, b.Service.ID) })
	return entries
}

// selected returns the instance with the given ID or, if id is empty, all instances of the named
// service. The caller must hold t.mu.
func (t *table) selected(id, name string) (found []*service) {
	if s := t.services[id]; s != nil {
		return []*service{s}
	}
	if id == "" {
		for _, s := range t.services {
			if s.row.Name == name {
				found = append(found, s)
			}
		}
	}
	return found
}

// rowsOf returns the checks of the instance with the ID service, sorted by check ID. For an empty
// ID, it returns the node-level checks. The caller must hold t.mu.
func (t *table) rowsOf(service string) (rows []*health.Check) {
	for _, id := range slices.Sorted(maps.Keys(t.owned[service])) {
		rows = append(rows, t.checks[id].row)
	}
	return rows
}

// FileService reports whether the instance with the given ID is defined by a configuration file or
// by a container's labels.
func (t *table) FileService(id string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.services[id] != nil && t.services[id].source != fromClient
}

// ClientService is an instance that a client has registered through the API. Its maps and slices
// must not be modified.
type ClientService struct {
	// Registration holds the instance and its check definitions. Its Token is the token with which
	// the agent writes the instance to the catalog.
	check.Registration
	// States holds the current status and output of each check in Registration.Checks, in the same
	// order.
	States []*health.Check
	// Bound explains why the instance cannot be moved to another node without changing how its
	// health is determined. It is empty if there is no such reason.
	Bound string
}

// ClientService returns the instance with the given ID, or nil unless a client has registered it.
func (t *table) ClientService(id string) *ClientService {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.services[id]
	if s == nil || s.source != fromClient {
		return nil
	}
	out := &ClientService{Service: *s.row, Token: t.serviceToken(s), States: t.rowsOf(id)}
	for _, row := range out.States {
		c := t.checks[row.ID]
		out.Checks = append(out.Checks, c.def)
		if c.source != fromClient {
			out.Bound = fmt.Sprintf("a configuration file defines its check %q", row.ID)
		} else if row.Type == check.Displaced {
			out.Bound = "another instance has taken the ID of its TTL check"
		}
	}
	for _, row := range t.rowsOf("") {
		if row.Status == health.Critical {
			out.Bound = fmt.Sprintf("the check %q of its node is critical", row.ID)
		}
	}
	return out
}

// ClientServices returns the IDs of the instances that clients have registered. The value for an ID
// is true if one of this agent's alias checks refers to that instance.
func (t *table) ClientServices() map[string]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	aliased := map[string]bool{}
	for id, s := range t.services {
		if s.source == fromClient {
			aliased[id] = false
		}
	}
	for _, c := range t.checks {
		if _, ok := aliased[c.def.AliasService]; ok {
			aliased[c.def.AliasService] = true
		}
	}
	return aliased
}
