package sharednode

import (
	"strings"

	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/registration"
)

// nomadPrefix is the prefix of the service and check IDs that Nomad registers. A Nomad client
// removes from its node every service with this prefix that it does not know. Several Nomad clients
// on one shared node would therefore remove each other's services.
const nomadPrefix = "_nomad-"

// validateService checks the restrictions that apply only on a shared node. reg must already have
// passed [registration.PrepareService].
//
// A check's literal IP address is tested against the [Guard] already now, and not only when the
// check connects. Otherwise a healthy instance with a forbidden target could be moved to the shared
// node, and would become critical there.
func (m *Member) validateService(node string, reg *check.Registration) error {
	switch s := &reg.Service; {
	case strings.TrimSpace(s.Address) == "":
		return registration.Invalid("Invalid service %q: Address is required, because the shared node %q has no address", s.ID, node)
	case strings.HasPrefix(s.ID, nomadPrefix):
		return nomadError("service", s.ID, node)
	}
	for i := range reg.Checks {
		if err := m.validateCheck(node, &reg.Checks[i]); err != nil {
			return err
		}
	}
	return nil
}

func (m *Member) validateCheck(node string, d *check.Definition) error {
	kind := d.Kind()
	if d.RunsCommand() && kind != check.Docker {
		kind = check.Script
	}
	switch {
	case d.ServiceID == "":
		return registration.Invalid("Invalid check %q: ServiceID is required, because a check of the shared node %q would apply to all its instances", d.ID, node)
	case strings.HasPrefix(d.ID, nomadPrefix):
		return nomadError("check", d.ID, node)
	case kind == check.Script, kind == check.Docker, kind == check.OSService, kind == check.Alias:
		return registration.Invalid("Invalid check %q: the shared node %q does not support %s checks; use a TTL, HTTP, TCP, UDP, gRPC or H2PING check", d.ID, node, kind)
	case !m.cfg.Address.IsLoopback() && d.TargetsLoopback():
		return registration.Invalid("Invalid check %q: its target is a loopback address, but the servers run the checks of the shared node %q; use the instance's address", d.ID, node)
	}
	if to, ok := d.Destination(); ok {
		if err := m.cfg.CheckOptions.Guard.Permit(to); err != nil {
			return registration.Invalid("Invalid check %q: %v", d.ID, err)
		}
	}
	return nil
}

func nomadError(what, id, node string) error {
	return registration.Invalid("Invalid %s ID %q: Nomad clients would remove each other's services from the shared node %q; run an agent on each Nomad client", what, id, node)
}
