package local

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/registration"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Container is an instance that is defined by the labels of a container. The registry treats it
// like an instance from a configuration file, with two differences: a reload keeps it, and clients
// cannot change it.
type Container struct {
	Service catalog.Service
	// StateID, Status and Output are the ID, status and output of the check that reflects the
	// container's state. That check has the type [check.Container].
	StateID string
	Status  health.Status
	Output  string
	// Probe is the check of the container's port, or nil if there is none.
	Probe *check.Definition
}

// SetContainer adds or replaces a container's instance with all its checks. It does not wait for
// the catalog write. If [Registry.Load] has not been called yet, SetContainer only remembers c, and
// Load registers it.
//
// It returns an error if a configuration file or a client already uses the instance ID or one of
// the check IDs. The caller must not modify the maps, slices or Probe of c afterwards.
func (r *Registry) SetContainer(c Container) error {
	r.change.Lock()
	defer r.change.Unlock()
	id := c.Service.ID
	if r.isContainer(id) && reflect.DeepEqual(r.containers[id], c) {
		return nil
	}
	p := r.newPlan(r.containerOrigin())
	if err := p.addContainer(c, r.services, r.runners.discard.Load()); err != nil {
		if !r.isContainer(id) {
			// Forget any earlier version of this container, so that a reload does not register
			// outdated labels.
			delete(r.containers, id)
		}
		return err
	}
	if !r.loaded {
		r.containers[id] = c
		return nil
	}
	p.goneChecks = slices.DeleteFunc(r.checksOf(id), func(id string) bool { return p.checks[id] != nil })
	before := r.Check(c.StateID)
	if err := r.applyPlan(p); err != nil {
		return err
	}
	r.containers[id] = c
	if before != nil && before.Status != c.Status {
		r.runners.reportStatusChange(r.Check(c.StateID), before.Status)
	}
	return nil
}

// RemoveContainer removes an instance if [Registry.SetContainer] has added it.
func (r *Registry) RemoveContainer(serviceID string) error {
	r.change.Lock()
	defer r.change.Unlock()
	delete(r.containers, serviceID)
	if !r.isContainer(serviceID) {
		return nil
	}
	p := r.newPlan(r.containerOrigin())
	// Unlike plan.removeService, this changes no files and so does not wait for the disk. The
	// definitions of containers are not persisted.
	p.goneServices, p.goneChecks = []string{serviceID}, r.checksOf(serviceID)
	return r.applyPlan(p)
}

// ContainerStatus returns the status of a container's check, or "" if there is no such check.
// Before the first [Registry.Load], it returns the last status that the agent's previous process
// saved.
func (r *Registry) ContainerStatus(checkID string) health.Status {
	r.change.Lock()
	defer r.change.Unlock()
	if c := r.Check(checkID); c != nil {
		return c.Status
	}
	if r.loaded || r.store.folder == "" {
		return ""
	}
	// Errors are ignored here, because Load logs an unreadable file.
	content, _ := readLimited(r.store.path(stateFolder, checkID), MaxFileSize)
	record, err := decodeState(content)
	if err != nil {
		return ""
	}
	return record.Status
}

func (t *table) containerOrigin() mvcc.Origin {
	return mvcc.Origin{Node: t.name, Endpoint: labelsOrigin}
}

// isContainer reports whether the instance with the given ID is defined by a container's labels.
// The caller must hold [Registry.change].
func (t *table) isContainer(id string) bool {
	return t.services[id] != nil && t.services[id].source == fromLabels
}

// addContainer adds a container's instance and its checks to the plan. On error, it leaves the plan
// unchanged. others holds the instances that will exist beside the container's, and is used to
// detect a conflict of IDs.
func (p *plan) addContainer(c Container, others map[string]*service, discardOutput bool) error {
	reg := check.Registration{Service: c.Service}
	if c.Probe != nil {
		reg.Checks = []check.Definition{*c.Probe}
	}
	if err := registration.PrepareService(&reg); err != nil {
		return err
	}
	s := p.cfg.newService(&reg, fromLabels)
	id := s.row.ID
	if other := others[id]; other != nil && other.source != fromLabels {
		return fmt.Errorf("a configuration file or a client has registered the instance ID %q", id)
	}
	state := p.cfg.newCheck(check.Definition{ID: c.StateID, Name: "Container state", ServiceID: id, Status: c.Status}, s.row, true, fromLabels)
	state.row.Type = check.Container
	if !discardOutput {
		state.row.Output = state.def.CutOutput(c.Output, p.cfg.CheckOutputMaxSize)
	}
	checks := map[string]*localCheck{c.StateID: state}
	for _, d := range reg.Checks {
		checks[d.ID] = p.cfg.newCheck(d, s.row, true, fromLabels)
	}
	for checkID := range checks {
		if other := p.holder(checkID); other != nil && other.def.ServiceID != id {
			return fmt.Errorf("the check ID %q belongs to %q", checkID, cmp.Or(other.def.ServiceID, p.table.name))
		}
	}
	p.services[id] = s
	maps.Copy(p.checks, checks)
	return nil
}

// keepContainers adds the instances that containers define to the plan of [Registry.Load], after
// all other definitions have been added. It skips a container that is invalid, has a conflicting ID
// or exceeds a limit, so that no container can make Load fail.
func (l *loading) keepContainers(containers map[string]Container, discardOutput bool) {
	for _, id := range slices.Sorted(maps.Keys(containers)) {
		if len(l.services) < MaxServices && len(l.checks)+2 <= MaxChecks {
			// The error is dropped. The next SetContainer call for this container reports it.
			_ = l.addContainer(containers[id], l.services, discardOutput)
		}
	}
}

// rejectContainerChanges returns an error if a client's plan changes an instance that a container's
// labels define. The next update from the container would undo such a change.
func (p *plan) rejectContainerChanges() error {
	for _, key := range p.changes() {
		if key.folder == servicesFolder && p.table.isContainer(key.id) {
			return registration.Invalid(`Instance %q comes from a container's labels: change those, stop the container, or use "muster drain"`, key.id)
		}
	}
	return nil
}
