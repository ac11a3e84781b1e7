package containers

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
)

// The exit codes of SIGKILL and SIGTERM, with which stops end too.
const (
	exitKilled     = 137
	exitTerminated = 143
)

// past describes the instance that a container has had until now.
type past struct {
	// instance is nil unless this process has registered it.
	instance *local.Container
	// status is that of its state check, even if an earlier process has registered it. It is empty for none.
	status health.Status
}

// decision is what the agent does about a container.
type decision struct {
	instance *local.Container // nil for none
	// refusal says why a container that should have an instance has none.
	refusal error
	// warnings do not affect the instance.
	warnings []error
}

// decide returns the instance of a container. It is a pure function.
func decide(c *container, h host, before past, now time.Time) decision {
	if (c.isStopped() && !c.cannotStart()) || (!c.isAlive() && !hasCrashed(c, h, before.status)) {
		return decision{}
	}
	d := decision{warnings: unknownLabels(c.Config.Labels)}
	name, err := serviceName(c.Config.Labels)
	if err != nil {
		d.refusal = err
		return d
	}
	s, labelErr := parseSettings(c.Config.Labels, c.Config.ExposedPorts)
	in := &local.Container{
		Service: catalog.Service{ID: c.serviceID(), Name: name, Tags: s.tags, Weights: catalog.Weights{Passing: int(s.weight), Warning: 1}},
		StateID: c.stateID(), Status: health.Critical,
	}
	if !c.isAlive() {
		if old := before.instance; old != nil {
			in.Service.Address, in.Service.Port, in.Service.Meta = old.Service.Address, old.Service.Port, old.Service.Meta
		}
		in.Output, d.instance = describeCrash(c), in
		return d
	}
	at, err := h.locate(&c.inspection, s.port)
	if isForeign(err) {
		d.refusal = err
		return d
	}
	if err == nil {
		in.Service.Address, in.Service.Port = at.published.Addr().String(), int(at.published.Port())
		in.Service.Meta = h.metaOf(&c.inspection, at)
	}
	d.instance = in
	switch err := cmp.Or(labelErr, err); {
	case err != nil:
		in.Output = fmt.Sprintf("container %s: %v", c.Name, err)
	case c.NetworkSettings.Networks[at.network].released:
		in.Output = "the container has left the network " + at.network
	case c.distrusted:
		in.Output = "the port has failed while Docker was unreachable, so another container may have this address"
	case c.State.Status == running && c.State.Health.Status == starting:
		in.Output = describeStart(c, before, now)
	default:
		in.Status, in.Output = judge(c)
		in.Probe = probe(c, at.checked, s.path)
	}
	return d
}

// hasCrashed reports whether a container that is not alive is a failed instance. The caller rules out observed stops.
func hasCrashed(c *container, h host, before health.Status) bool {
	switch state := &c.State; {
	case before == "" && (c.foreign || !h.wouldReach(&c.inspection)):
		return false
	case state.Status == restarting, c.cannotStart():
		return true
	case state.Status != exited || state.ExitCode == 0:
		return false
	case c.ended.After(state.StartedAt) && state.Error == "": // a failed start can replace the exit code
		return true
	default: // the agent has missed the end, and with it any stop
		unlikeStop := state.OOMKilled || (state.ExitCode != exitKilled && state.ExitCode != exitTerminated)
		hadFailed := before == health.Critical && !c.distrusted // a stop closes the port too
		return hadFailed || (before != "" && unlikeStop)
	}
}

func describeCrash(c *container) string {
	if c.State.Error != "" {
		return fmt.Sprintf("Docker cannot start the container: %.*s; start or remove it", maxErrorLength, c.State.Error)
	}
	text := fmt.Sprintf("the container exited with code %d", c.State.ExitCode)
	if c.State.OOMKilled {
		text += " after it ran out of memory"
	}
	if c.State.Status == restarting {
		return text + ", and Docker is restarting it"
	}
	return text + "; start or remove it"
}

// describeStart returns no output for as long as the instance can count as starting.
func describeStart(c *container, before past, now time.Time) string {
	isNew := before.instance == nil || health.AwaitsResult(before.instance.Status, before.instance.Output)
	if isNew && now.Sub(c.State.StartedAt) < startPeriod {
		return ""
	}
	return "the container's HEALTHCHECK has not passed since its start"
}

// judge returns the result of the state check for a container that has started.
func judge(c *container) (health.Status, string) {
	switch {
	case c.State.Status == paused:
		return health.Critical, "the container is paused"
	case c.State.Health.Status == unhealthy:
		return health.Critical, "the container's HEALTHCHECK reports that it is unhealthy"
	}
	return health.Passing, "the container is running"
}

// probe returns the check of the port. Its ID differs for each run and address.
func probe(c *container, target netip.AddrPort, path string) *check.Definition {
	run := crc32.ChecksumIEEE(fmt.Append(nil, c.State.StartedAt.UnixNano(), target))
	d := &check.Definition{ID: fmt.Sprintf("%s:%08x", c.stateID(), run), Name: "Container port", Interval: probeInterval, Timeout: probeTimeout}
	if path == "" {
		d.TCP = target.String()
	} else {
		d.HTTP, d.DisableRedirects = "http://"+target.String()+path, true
	}
	return d
}

// problem returns the refusal and the warnings as one message, or "".
func (d decision) problem(name string) string {
	var reasons []string
	for _, err := range d.warnings {
		reasons = append(reasons, err.Error())
	}
	if d.refusal != nil {
		name, reasons = name+" is not registered", slices.Insert(reasons, 0, d.refusal.Error())
	}
	if reasons == nil {
		return ""
	}
	return "container " + name + ": " + strings.Join(reasons, "; ")
}
