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

// tracker updates the registry from Docker's events, listings and inspections, and decides which
// container to inspect next. It sends no requests itself, and is not safe for concurrent use.
type tracker struct {
	registry Registry
	system   System
	problems *problems

	host host
	// subnets holds the Docker subnets that existed when the agent last read its own interface
	// addresses into host.addresses. A container on any other subnet makes the tracker read the
	// addresses again.
	subnets      map[netip.Prefix]bool
	byID, byName map[string]*entry
	// urgent and routine queue the containers to inspect. urgent is for inspections after an event,
	// and routine for all others.
	urgent, routine queue
	inspections     int // number of running inspections
	listings        int
}

// entry is the tracker's record of one container, including its registered instance and the
// progress of its inspection.
type entry struct {
	container
	registered *local.Container
	// inspecting is set while an inspection of the container is running. outdated is set if an
	// event has arrived since that inspection began, so that its result must be discarded.
	inspecting, outdated bool
	// unconfirmed is the time since which the container's state has been in doubt, because it could
	// not be inspected or its port has failed. It is zero otherwise. confirmed is when an
	// inspection or a listing last confirmed its state.
	unconfirmed, confirmed time.Time
}

func newTracker(c Config) *tracker {
	return &tracker{
		registry: c.Registry, system: c.System, host: host{node: c.Node},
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
		t.track(id)
	}
	switch e := t.byID[id]; {
	case e == nil:
	case ev.Action == "destroy", ev.Action == "remove": // Podman sends "remove"
		t.forget(e)
	case ev.Action == "connect" && !e.isAlive():
		// The container is starting. Do not inspect it now, because Docker would block the
		// inspection until the "start" event, and that event triggers an inspection anyway.
	default:
		e.note(ev)
		t.apply(e)
		t.inspectSoon(e)
	}
}

// listed processes a listing of all containers. It updates the agent's own networks, and schedules
// an inspection of each container that may have changed without an event.
func (t *tracker) listed(all []summary) error {
	addresses, err := t.system.Addresses()
	if err != nil {
		return err
	}
	t.host = host{node: t.host.node, addresses: addresses, podman: t.host.podman}
	clear(t.subnets)
	if len(t.byID) < maxContainers {
		t.problems.set(aboutLimit, Problem{})
	}
	summaries := make(map[string]*summary, len(all))
	for i, c := range all {
		summaries[c.ID] = &all[i]
		if isLabelled(c.Labels) {
			t.track(c.ID)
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
			// The container is unchanged. Register it again anyway, because the agent's addresses
			// may have changed, or the registry may now accept an instance that it had rejected.
			t.apply(e)
		default:
			t.routine.add(id)
		}
	}
	return nil
}

func (t *tracker) track(id string) {
	switch {
	case t.byID[id] != nil:
	case len(t.byID) >= maxContainers:
		t.problems.set(aboutLimit, Problem{Text: fmt.Sprintf("the limit of %d labelled containers is reached, so further ones are ignored; remove those that have stopped", maxContainers)})
	default:
		t.byID[id] = &entry{id: id}
	}
}

func (t *tracker) forget(e *entry) {
	t.releaseName(e)
	t.urgent.remove(e.id)
	t.routine.remove(e.id)
	t.problems.set(e.id, Problem{})
	delete(t.byID, e.id)
}

// inspectSoon schedules an urgent inspection of the container. If an inspection is already running,
// its result is discarded and a new one follows.
func (t *tracker) inspectSoon(e *entry) {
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
	case t.byID[e.id] != e: // the container was removed during the inspection
	case e.outdated:
		t.inspectSoon(e)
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

// wasHealthy reports whether the container was healthy before the agent restarted, and has kept
// running since. It looks for a restored status under the ID of the port's check, which is
// different for each start of the container.
func (t *tracker) wasHealthy(c container) bool {
	if t.registry.ContainerStatus(c.stateID()) != health.Passing {
		return false
	}
	c.State.Health.Status = healthy
	in := decide(&c, t.host, previous{}, time.Now()).instance
	return in != nil && in.Probe != nil && t.registry.ContainerStatus(in.Probe.ID) != ""
}

// learnSubnets reads the agent's interface addresses again if the container is on a subnet that the
// tracker has not seen. It avoids doing so for every inspection, because reading them gets slower
// with each container on the host.
func (t *tracker) learnSubnets(in *inspection) error {
	for _, n := range in.NetworkSettings.Networks {
		subnet := netip.PrefixFrom(n.IPAddress, n.IPPrefixLen).Masked()
		if t.subnets[subnet] {
			continue
		}
		addresses, err := t.system.Addresses()
		if err != nil {
			return err
		}
		t.host.addresses, t.subnets[subnet] = addresses, true
	}
	return nil
}

// claimName records that the container e has the given name, from which its instance ID is derived.
// Docker's names are unique, so any other container that had the name must have been renamed or
// removed. That container loses its instance, and is inspected again.
func (t *tracker) claimName(e *entry, name string) {
	holder := t.byName[name]
	if holder == e {
		return
	}
	if holder != nil {
		t.releaseName(holder)
		t.inspectSoon(holder)
	}
	t.releaseName(e)
	t.byName[name] = e
}

// releaseName deregisters a container's instance and forgets its name. The container has no
// instance until its next inspection.
func (t *tracker) releaseName(e *entry) {
	t.deregister(e)
	delete(t.byName, e.Name)
	// Clear only the name and status, and keep the container's HEALTHCHECK result. Docker may have
	// forgotten that result in a restart.
	e.Name, e.State.Status = "", ""
}

// apply registers, updates or deregisters a container's instance according to [decide], and updates
// the container's reported problem.
func (t *tracker) apply(e *entry) {
	d := decide(&e.container, t.host, previous{e.registered, t.registry.ContainerStatus(e.stateID())}, time.Now())
	if e.isAlive() {
		e.foreign = isForeign(d.refusal)
	}
	if d.instance != nil {
		d.refusal = t.registry.SetContainer(*d.instance)
	}
	if d.instance != nil && d.refusal == nil {
		e.registered = d.instance
	} else {
		// Deregister the instance even if it is only the update that the registry has rejected,
		// because the old registration no longer describes the container.
		t.deregister(e)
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

// disconnected records that the session with Docker has ended. The running inspections will never
// return, and every container counts as unconfirmed because events may be missed.
func (t *tracker) disconnected() {
	t.inspections = 0
	for _, e := range t.byID {
		e.inspecting, e.unconfirmed = false, cmp.Or(e.unconfirmed, time.Now())
	}
}

// reviewUnconfirmed handles the containers that could not be inspected. It schedules another
// inspection of each. If the check of a container's port has failed meanwhile, it keeps the
// instance critical until an inspection succeeds.
func (t *tracker) reviewUnconfirmed() {
	for id, e := range t.byID {
		if e.unconfirmed.IsZero() {
			continue
		}
		if t.portHasFailed(e) {
			e.addressSuspect = true
			t.apply(e)
		}
		if !e.inspecting {
			t.routine.add(id)
		}
	}
}

// doubtFailedPorts schedules an inspection of each container whose port has failed since Docker
// last confirmed the container's state. Docker may be hanging, and another container may have taken
// the address without an event. If the inspection has not returned by the next call of
// [tracker.reviewUnconfirmed], that call keeps the instance critical.
func (t *tracker) doubtFailedPorts() {
	for _, e := range t.byID {
		if !e.unconfirmed.IsZero() || e.registered == nil || e.registered.Probe == nil {
			continue
		}
		c, ok := t.registry.CheckState(e.registered.Probe.ID)
		// A new check is critical until it first passes, and neither state is a failure.
		hasFailed := ok && (c.Flaps > 1 || (c.Flaps == 1 && c.Check.Status == health.Critical))
		if hasFailed && c.Since.After(e.confirmed) {
			e.unconfirmed = time.Now()
			t.inspectSoon(e)
		}
	}
}

// portHasFailed reports whether the check of a container's port is critical, or has failed and
// recovered since Docker last confirmed the container's state. A recovery does not count as
// healthy, because another container may have taken over the address.
func (t *tracker) portHasFailed(e *entry) bool {
	if e.registered == nil || e.registered.Probe == nil {
		return false
	}
	c, ok := t.registry.CheckState(e.registered.Probe.ID)
	// Also consider status changes between e.confirmed and e.unconfirmed, because a hanging Docker
	// engine is noticed only when a request times out. A single status change in that time does not
	// count: it only means that the check has passed for the first time.
	recovered := (c.Flaps > 0 && c.Since.After(e.unconfirmed)) || (c.Flaps > 1 && c.Since.After(e.confirmed))
	return ok && (c.Check.Status == health.Critical || recovered)
}
