package registration

import (
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/shared"
)

// Stored converts a check definition to the form that the servers store for a check on a shared
// node. That form omits the token. Stored returns nil for a maintenance check, which is never run.
func Stored(d *check.Definition) *shared.Definition {
	if d.Kind() == "" {
		return nil
	}
	s := &shared.Definition{
		HTTP: d.HTTP, Method: d.Method, Header: d.Header, Body: d.Body, DisableRedirects: d.DisableRedirects,
		TCP: d.TCP, TCPUseTLS: d.TCPUseTLS, UDP: d.UDP, GRPC: d.GRPC, GRPCUseTLS: d.GRPCUseTLS,
		H2PING: d.H2PING, H2PingUseTLS: d.H2PingUseTLS, TLSServerName: d.TLSServerName, TLSSkipVerify: d.TLSSkipVerify,
		TTL: max(d.TTL, 0), Interval: d.Interval, Timeout: d.Timeout, OutputMaxSize: d.OutputMaxSize,
		SuccessBeforePassing: d.SuccessBeforePassing, FailuresBeforeWarning: d.FailuresBeforeWarning, FailuresBeforeCritical: d.FailuresBeforeCritical,
		ExpectBody: d.ExpectBody,
	}
	// Leave an empty list nil. It must be encoded like an absent field, so that older servers can
	// still apply the command.
	if len(d.ExpectStatus) > 0 {
		s.ExpectStatus = d.ExpectStatus
	}
	if d.DeregisterCriticalServiceAfter > 0 {
		s.DeregisterCriticalServiceAfter = max(d.DeregisterCriticalServiceAfter, check.MinDeregisterAfter)
	}
	return s
}

// Runnable converts a stored check of a shared node back to a definition that can be run. It is the
// inverse of [Stored].
func Runnable(c *shared.Check) check.Definition {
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
