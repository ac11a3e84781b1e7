package local

import (
	"context"
	"fmt"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// NodeCheckError reports that the servers have rejected a critical node-level check with the given
// ID. The agent then keeps all of its instances out of the catalog, because they would look healthy
// without that check.
type NodeCheckError struct{ ID string }

func (e *NodeCheckError) Error() string {
	return fmt.Sprintf("the servers rejected the node's critical check %q", e.ID)
}

// withheld reports whether the agent keeps the instance out of the catalog because the servers have
// rejected a critical node-level check; see [NodeCheckError].
func (s *service) withheld() bool {
	_, ok := s.rejection.(*NodeCheckError)
	return ok
}

// withdraw deregisters an instance from the catalog, although it stays registered at this agent. It
// is called when the catalog has rejected an update, such as a failed check or a new address, and
// the outdated entry would mislead clients. The instance is marked as rejected with the given
// reason, and is retried like any rejected registration.
func (w *writer) withdraw(ctx context.Context, id string, reason error) error {
	t := w.table
	t.mu.Lock()
	s := t.services[id]
	done := s != nil && s.withdrawn
	t.mu.Unlock()
	if s == nil {
		return nil
	}
	if !done {
		var err error
		if done, err = w.deregister(ctx, removal{token: t.serviceToken(s)}, &catalog.Deregister{Node: t.name, ServiceID: id}); err != nil {
			return fmt.Errorf("cannot deregister service %q: %w", id, err)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if now := t.services[id]; now != nil && done {
		now.refused, now.rejection, now.published, now.withdrawn = true, reason, nil, true
		t.touched[id] = true
	}
	return nil
}

// isListedElsewhere reports whether the catalog has the instance under another service name,
// address or port than those in row.
func (t *table) isListedElsewhere(row *catalog.Service) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.services[row.ID]
	return s != nil && s.published != nil && hasMoved(s.published, row)
}

// hasMoved reports whether an instance's row next differs from old in a way that makes old unusable
// for clients: the service name, the address or the port has changed, or a named port has changed
// or is gone. Adding a named port does not count, so an instance stays in the catalog while its new
// ports wait for an upgrade of the servers.
func hasMoved(old, next *catalog.Service) bool {
	isGone := func(p catalog.NamedPort) bool { return next.PortNamed(p.Name) != p.Port }
	return !catalog.SameName(old.Name, next.Name) || old.Address != next.Address || old.Port != next.Port || slices.ContainsFunc(old.Ports, isGone)
}

// criticalNodeCheck examines the critical node-level checks. rejected identifies one that the
// catalog has rejected, or is nil. pending is true if one has not been written yet.
func (t *table) criticalNodeCheck() (rejected *NodeCheckError, pending bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id := range t.owned[""] {
		switch c := t.checks[id]; {
		case c.row.Status != health.Critical:
		case c.refused && (rejected == nil || id < rejected.ID):
			rejected = &NodeCheckError{id}
		case !c.synced:
			pending = true
		}
	}
	return rejected, pending
}

// withholdAll deregisters all instances from the catalog because of a rejected node-level check,
// and marks them as withheld. It skips the instances that are already withheld.
func (w *writer) withholdAll(ctx context.Context, reason *NodeCheckError) error {
	t := w.table
	var due []*catalog.Service
	t.mu.Lock()
	for _, s := range t.services {
		if !s.synced || !s.withheld() {
			due = append(due, s.row)
		}
	}
	t.mu.Unlock()
	for _, row := range due {
		if err := w.withdraw(ctx, row.ID, reason); err != nil {
			return err
		}
		t.recordServiceWrite(row, reason)
	}
	return nil
}

// releaseWithheld marks as unsynced the instances that were kept out of the catalog because of a
// rejected node-level check. The syncer then registers them again with their checks.
func (t *table) releaseWithheld() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id := range t.touched {
		if s := t.services[id]; s != nil && s.withheld() {
			s.synced, s.refused = false, true
		}
	}
}
