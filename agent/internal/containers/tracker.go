package containers

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

// tracker keeps the registry in step with what the engine reports. It sends no requests, and is not safe for concurrent use.
type tracker struct {
	registry  Registry
	addresses func() ([]netip.Addr, error)
	problems  *problems

	host host
	// subnets are those that already existed when the host's addresses were read.
	subnets      map[netip.Prefix]bool
	byID, byName map[string]*entry
	// urgent and routine hold the containers to inspect: after an event, and for other reasons.
	urgent, routine queue
	inspections     int // in flight
	listings        int
}

// entry is a container with the state of its registration and inspection.
type entry struct {
	container
	registered *local.Container
	// inspecting is set during an inspection, and outdated if an event has arrived since that began.
	inspecting, outdated bool
	// unconfirmed is since when the container cannot be inspected, or zero. confirmed is when the engine last described it.
	unconfirmed, confirmed time.Time
}

func newTracker(c Config) *tracker {
	return &tracker{
		registry: c.Registry, addresses: c.Addresses, host: host{node: c.Node},
		problems: &problems{logger: c.Logger, bySubject: map[string]Problem{}},
		subnets:  map[netip.Prefix]bool{}, byID: map[string]*entry{}, byName: map[string]*entry{},
	}
}

// handle applies an event, and schedules an inspection of its container.
func (t *tracker) handle(ev event) {
	id := ev.Actor.ID
	if ev.Type == "network" {
		id = ev.Actor.Attributes["container"]
	} else if isLabelled(ev.Actor.Attributes) {
		t.admit(id)
	}
	switch e := t.byID[id]; {
	case e == nil:
	case ev.Action == "destroy":
		t.forget(e)
	case ev.Action == "connect" && !e.isAlive(): // an inspection would only wait for the event "start"
	default:
		e.note(ev)
		t.apply(e)
		t.hasten(e)
	}
}

// listed schedules an inspection of each container that may have changed unnoticed.
func (t *tracker) listed(all []summary) error {
	addresses, err := t.addresses()
	if err != nil {
		return err
	}
	t.host = host{node: t.host.node, addresses: addresses}
	clear(t.subnets)
	if len(t.byID) < maxContainers {
		t.problems.set(aboutLimit, Problem{})
	}
	summaries := make(map[string]*summary, len(all))
	for i, c := range all {
		summaries[c.ID] = &all[i]
		if isLabelled(c.Labels) {
			t.admit(c.ID)
		}
		for name, n := range c.NetworkSettings.Networks {
			if slices.Contains(addresses, n.IPAddress) {
				t.host.networks, t.host.project = append(t.host.networks, name), c.Labels[composeProject]
			}
		}
	}
	t.listings++
	for id, e := range t.byID {
		switch {
		case e.inspecting:
		case t.listings%sweepListings != 0 && e.unconfirmed.IsZero() && e.agreesWith(summaries[id]):
			e.confirmed = time.Now()
			t.apply(e) // the host or the registry may have changed
		default:
			t.routine.add(id)
		}
	}
	return nil
}

func (t *tracker) admit(id string) {
	switch {
	case t.byID[id] != nil:
	case len(t.byID) >= maxContainers:
		t.problems.set(aboutLimit, Problem{Text: fmt.Sprintf("the limit of %d labelled containers is reached, so further ones are ignored; remove those that have stopped", maxContainers)})
	default:
		t.byID[id] = &entry{container: container{id: id}}
	}
}

func (t *tracker) forget(e *entry) {
	t.releaseName(e)
	t.urgent.remove(e.id)
	t.routine.remove(e.id)
	t.problems.set(e.id, Problem{})
	delete(t.byID, e.id)
}

// hasten schedules an inspection that begins after now.
func (t *tracker) hasten(e *entry) {
	if e.inspecting {
		e.outdated = true
	} else {
		t.urgent.add(e.id)
	}
}

// next returns a container to inspect now, or nil. The caller must report the result to [tracker.inspected].
func (t *tracker) next() *entry {
	var e *entry
	switch {
	case t.urgent.len() > 0 && t.inspections < maxInspections:
		e = t.byID[t.urgent.first()]
	case t.routine.len() > 0 && t.inspections < maxInspections/2:
		e = t.byID[t.routine.first()]
	default:
		return nil
	}
	t.urgent.remove(e.id)
	t.routine.remove(e.id)
	e.inspecting, e.outdated = true, false
	t.inspections++
	return e
}

// inspected applies the result of an inspection.
func (t *tracker) inspected(e *entry, in inspection, err error) {
	e.inspecting = false
	t.inspections--
	if err == nil {
		err = t.learnSubnets(&in)
	}
	switch {
	case t.byID[e.id] != e: // it was removed meanwhile
	case e.outdated:
		t.hasten(e)
	case errors.Is(err, check.ErrDockerNotFound):
		t.forget(e)
	case err != nil:
		e.unconfirmed = cmp.Or(e.unconfirmed, time.Now())
		t.problems.set(e.id, Problem{Engine: true, Text: fmt.Sprintf("container %s: %v", cmp.Or(e.Name, e.id), err)})
	default:
		t.claimName(e, in.Name)
		e.update(in, time.Now())
		if e.State.Health.Status == starting && t.wasHealthy(e.container) {
			e.State.Health.Status = healthy
		}
		e.unconfirmed, e.confirmed = time.Time{}, time.Now()
		t.apply(e)
	}
}

// wasHealthy reports whether the agent's previous process saw a container pass in its current run. The ID of the
// port's check identifies that run.
func (t *tracker) wasHealthy(c container) bool {
	if t.registry.ContainerStatus(c.stateID()) != health.Passing {
		return false
	}
	c.State.Health.Status = healthy
	in := decide(&c, t.host, past{}, time.Now()).instance
	return in != nil && in.Probe != nil && t.registry.ContainerStatus(in.Probe.ID) != ""
}

// learnSubnets reads the host's addresses again if a network is new. That takes longer with each container of the host.
func (t *tracker) learnSubnets(in *inspection) error {
	for _, n := range in.NetworkSettings.Networks {
		subnet := netip.PrefixFrom(n.IPAddress, n.IPPrefixLen).Masked()
		if t.subnets[subnet] {
			continue
		}
		addresses, err := t.addresses()
		if err != nil {
			return err
		}
		t.host.addresses, t.subnets[subnet] = addresses, true
	}
	return nil
}

// claimName gives a container a name, and so an instance ID. Any other holder was renamed or removed.
func (t *tracker) claimName(e *entry, name string) {
	holder := t.byName[name]
	if holder == e {
		return
	}
	if holder != nil {
		t.releaseName(holder)
		t.hasten(holder)
	}
	t.releaseName(e)
	t.byName[name] = e
}

// releaseName leaves a container without an instance until its next inspection.
func (t *tracker) releaseName(e *entry) {
	t.deregister(e)
	delete(t.byName, e.Name)
	e.Name, e.State.Status = "", "" // its HEALTHCHECK's result stays, because the engine may have forgotten it
}

// apply makes the registry and the problems agree with what is known about a container.
func (t *tracker) apply(e *entry) {
	d := decide(&e.container, t.host, past{e.registered, t.registry.ContainerStatus(e.stateID())}, time.Now())
	if e.isAlive() {
		e.foreign = isForeign(d.refusal)
	}
	if d.instance != nil {
		d.refusal = t.registry.SetContainer(*d.instance)
	}
	if d.instance != nil && d.refusal == nil {
		e.registered = d.instance
	} else {
		t.deregister(e) // after a rejected change, the old instance would be wrong
	}
	if e.unconfirmed.IsZero() {
		t.problems.set(e.id, Problem{Text: d.problem(e.Name), Container: e.Name})
	}
}

func (t *tracker) deregister(e *entry) {
	if e.registered == nil {
		return
	}
	if err := t.registry.RemoveContainer(e.registered.Service.ID); err != nil {
		t.problems.logger.Error("cannot deregister a container", "container", e.Name, "error", err)
		return
	}
	e.registered = nil
}

// disconnected records that events are being missed, and that no inspection will return.
func (t *tracker) disconnected() {
	t.inspections = 0
	for _, e := range t.byID {
		e.inspecting, e.unconfirmed = false, cmp.Or(e.unconfirmed, time.Now())
	}
}

// reviewUnconfirmed schedules inspections of the unconfirmed containers, and fails those whose port has failed.
func (t *tracker) reviewUnconfirmed() {
	for id, e := range t.byID {
		if e.unconfirmed.IsZero() {
			continue
		}
		if t.portHasFailed(e) {
			e.distrusted = true
			t.apply(e)
		}
		if !e.inspecting {
			t.routine.add(id)
		}
	}
}

// portHasFailed reports whether the port's check fails, or has recovered while the container was unconfirmed.
func (t *tracker) portHasFailed(e *entry) bool {
	if e.registered == nil || e.registered.Probe == nil {
		return false
	}
	c, ok := t.registry.CheckState(e.registered.Probe.ID)
	// An engine that hangs is noticed only at a timeout. A single change before then is the first success.
	recovered := (c.Flaps > 0 && c.Since.After(e.unconfirmed)) || (c.Flaps > 1 && c.Since.After(e.confirmed))
	return ok && (c.Check.Status == health.Critical || recovered)
}
