package sharednode

import (
	"strings"

	"github.com/muster-sd/muster/agent/internal/registration"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/shared"
)

// nomadPrefix begins the IDs that Nomad registers. Its clients remove all such services that they do not know.
const nomadPrefix = "_nomad-"

// validateService applies the additional rules of a shared node to a prepared registration.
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
	if to, ok := d.Destination(); ok && m.cfg.CheckOptions.Permit != nil {
		if err := m.cfg.CheckOptions.Permit(to); err != nil {
			return registration.Invalid("Invalid check %q: %v", d.ID, err)
		}
	}
	return nil
}

func nomadError(what, id, node string) error {
	return registration.Invalid("Invalid %s ID %q: Nomad clients would remove each other's services from the shared node %q; run an agent on each Nomad client", what, id, node)
}

// stored returns the part of a definition that the state keeps, or nil for maintenance mode. It omits the token.
func stored(d *check.Definition) *shared.Definition {
	if d.Kind() == "" {
		return nil
	}
	s := &shared.Definition{
		Definition: health.Definition{
			HTTP: d.HTTP, Method: d.Method, Header: d.Header, Body: d.Body, DisableRedirects: d.DisableRedirects,
			TCP: d.TCP, TCPUseTLS: d.TCPUseTLS, UDP: d.UDP, GRPC: d.GRPC, GRPCUseTLS: d.GRPCUseTLS,
			H2PING: d.H2PING, H2PingUseTLS: d.H2PingUseTLS, TLSServerName: d.TLSServerName, TLSSkipVerify: d.TLSSkipVerify,
			TTL: max(d.TTL, 0), Interval: d.Interval, Timeout: d.Timeout, OutputMaxSize: d.OutputMaxSize,
		},
		SuccessBeforePassing: d.SuccessBeforePassing, FailuresBeforeWarning: d.FailuresBeforeWarning, FailuresBeforeCritical: d.FailuresBeforeCritical,
		ExpectBody: d.ExpectBody,
	}
	if len(d.ExpectStatus) > 0 { // an empty list must be encoded like none, which older servers also apply
		s.ExpectStatus = d.ExpectStatus
	}
	if d.DeregisterCriticalServiceAfter > 0 {
		s.DeregisterCriticalServiceAfter = max(d.DeregisterCriticalServiceAfter, check.MinDeregisterAfter)
	}
	return s
}

// runnable is the inverse of stored.
func runnable(c *shared.Check) check.Definition {
	s := &c.Definition
	return check.Definition{
		ID: c.ID, HTTP: s.HTTP, Method: s.Method, Header: s.Header, Body: s.Body, DisableRedirects: s.DisableRedirects,
		TCP: s.TCP, TCPUseTLS: s.TCPUseTLS, UDP: s.UDP, GRPC: s.GRPC, GRPCUseTLS: s.GRPCUseTLS,
		H2PING: s.H2PING, H2PingUseTLS: s.H2PingUseTLS, TLSServerName: s.TLSServerName, TLSSkipVerify: s.TLSSkipVerify,
		TTL: s.TTL, Interval: s.Interval, Timeout: s.Timeout, OutputMaxSize: s.OutputMaxSize,
		SuccessBeforePassing: s.SuccessBeforePassing, FailuresBeforeWarning: s.FailuresBeforeWarning, FailuresBeforeCritical: s.FailuresBeforeCritical,
		DeregisterCriticalServiceAfter: s.DeregisterCriticalServiceAfter, ExpectStatus: s.ExpectStatus, ExpectBody: s.ExpectBody,
	}
}
