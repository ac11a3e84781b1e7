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

// The exit codes of a process that SIGKILL or SIGTERM has ended. A deliberate stop can also produce
// them, so they do not prove a crash.
const (
	exitKilled     = 137
	exitTerminated = 143
)

// previous describes the instance that is currently registered for a container, if any.
type previous struct {
	// instance is the registered instance. It is nil unless the agent has registered it since its
	// own start.
	instance *local.Container
	// status is the status of the check that reflects the container's state. It may have been
	// restored from before a restart of the agent. It is empty if there is no such check.
	status health.Status
}

// decision says which instance the agent should register for a container, and which problems it
// should report.
type decision struct {
	instance *local.Container // nil if no instance should be registered
	// refusal is the reason why a labelled container cannot be registered, or nil.
	refusal error
	// warnings lists the problems that do not affect the registration, such as unknown labels.
	warnings []error
}

// decide computes the instance that a container should have in the registry. It has no side
// effects, and depends only on its arguments.
//
// The instance of a container that has ended has no port check. It keeps the container's last
// address, because a change of address would look like two applications that share one instance ID.
func decide(c *container, h host, before previous, now time.Time) decision {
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
	case c.addressSuspect:
		in.Output = "the port has failed while Docker was unreachable, so another container may have this address"
	case c.State.Status == running && c.State.Health.Status == starting:
		in.Output = describeStart(c, before, now)
	default:
		in.Status, in.Output = stateCheckResult(c)
		in.Probe = probe(c, at.checked, s.path)
	}
	return d
}

// hasCrashed reports whether a container that is neither running nor paused should remain
// registered as a critical instance. before is the current status of its state check, or empty. The
// caller must already have excluded the containers that it saw being stopped deliberately.
func hasCrashed(c *container, h host, before health.Status) bool {
	switch state := &c.State; {
	case before == "" && (c.foreign || !h.wouldReach(&c.inspection)):
		return false
	case state.Status == restarting, c.cannotStart():
		return true
	case state.Status != exited || state.ExitCode == 0:
		return false
	case h.podman && c.hasExitCodeOfStop():
		// Podman sends no event that tells a deliberate stop from a crash.
		return false
	case c.ended.After(state.StartedAt) && state.Error == "":
		// The agent saw the container end, and saw no deliberate stop, so the container has
		// crashed. This case does not apply if the container has a start error, because a failed
		// start can overwrite the exit code.
		return true
	default:
		// The agent did not see the container end, so it may also have missed a deliberate stop.
		// If only the check of the container's port has failed, that is no evidence of a crash,
		// because a deliberate stop also closes the port.
		hadFailed := before == health.Critical && !c.addressSuspect
		return hadFailed || (before != "" && !c.hasExitCodeOfStop())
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

// describeStart returns the check output for a container whose HEALTHCHECK is still starting. The
// output is empty for a new instance within startPeriod, because a critical check without output
// makes the instance count as starting instead of failing.
func describeStart(c *container, before previous, now time.Time) string {
	isNew := before.instance == nil || health.AwaitsResult(before.instance.Status, before.instance.Output)
	if isNew && now.Sub(c.State.StartedAt) < startPeriod {
		return ""
	}
	return "the container's HEALTHCHECK has not passed since its start"
}

// stateCheckResult returns the status and output of the check that reflects a container's state.
// The container must have finished starting.
func stateCheckResult(c *container) (health.Status, string) {
	switch {
	case c.State.Status == paused:
		return health.Critical, "the container is paused"
	case c.State.Health.Status == unhealthy:
		return health.Critical, "the container's HEALTHCHECK reports that it is unhealthy"
	}
	return health.Passing, "the container is running"
}

// probe returns the definition of the TCP or HTTP check of a container's port. The check's ID
// changes with each start of the container and with each address, so that it never inherits an
// earlier result.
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

// problem combines the decision's refusal and warnings into one message about the named container.
// It returns "" if there are none.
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
