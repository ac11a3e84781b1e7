package local

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/muster-sd/muster/agent/internal/registration"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Container is an instance that a container's labels define. The registry treats it like one from a file, but keeps it
// at a reload, and rejects clients' changes to it.
type Container struct {
	Service catalog.Service
	// StateID, Status and Output describe its check of type [check.Container].
	StateID string
	Status  health.Status
	Output  string
	// Probe is the check of its port, or nil.
	Probe *check.Definition
}

// SetContainer adds or replaces an instance with all its checks, and does not wait for the servers. Before the first
// [Registry.Load], it leaves the registration to that call. It fails if a file or a client uses one of the IDs.
// The caller must not modify the maps, lists or probe of c afterwards.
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
			delete(r.containers, id) // a reload must not register an outdated version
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
	p.goneServices, p.goneChecks = []string{serviceID}, r.checksOf(serviceID) // there are no definitions on disk to wait for
	return r.applyPlan(p)
}

// ContainerStatus returns the status of a container's check, or "" if there is none. Before the first
// [Registry.Load], that is its last status in the previous process.
func (r *Registry) ContainerStatus(checkID string) health.Status {
	r.change.RLock()
	defer r.change.RUnlock()
	if c := r.Check(checkID); c != nil {
		return c.Status
	}
	if r.loaded || r.store.folder == "" {
		return ""
	}
	content, _ := readLimited(r.store.path(stateFolder, checkID), MaxFileSize) // the load reports a damaged file
	record, err := decodeState(content)
	if err != nil {
		return ""
	}
	return record.Status
}

func (t *table) containerOrigin() mvcc.Origin {
	return mvcc.Origin{Node: t.name, Endpoint: labelsOrigin}
}

// isContainer reports whether labels define an instance. The caller must hold the change lock.
func (t *table) isContainer(id string) bool {
	return t.services[id] != nil && t.services[id].source == fromLabels
}

// addContainer adds an instance and its checks to the plan, or nothing. others holds the instances that remain beside it.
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

// keepContainers adds the containers to a load that has planned everything else. None can make the load fail.
func (l *loading) keepContainers(containers map[string]Container, discardOutput bool) {
	for _, id := range slices.Sorted(maps.Keys(containers)) {
		if len(l.services) < MaxServices && len(l.checks)+2 <= MaxChecks {
			_ = l.addContainer(containers[id], l.services, discardOutput) // the next SetContainer reports why one is missing
		}
	}
}

// rejectContainerChanges rejects a client's plan that changes a container's instance, because the next event would undo it.
func (p *plan) rejectContainerChanges() error {
	for _, key := range p.changes() {
		if key.folder == servicesFolder && p.table.isContainer(key.id) {
			return registration.Invalid(`Instance %q comes from a container's labels: change those, stop the container, or use "muster drain"`, key.id)
		}
	}
	return nil
}
