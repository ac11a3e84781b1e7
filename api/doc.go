// Package api implements the Consul-compatible HTTP API: routes, parameters, JSON formats, status
// codes and error messages, in one file per resource. It reaches the agent through the interfaces
// in [Deps].
//
// This package is the server side, and part of the agent's implementation.
// Programs should import only [github.com/muster-sd/muster/api/client] and, in tests,
// [github.com/muster-sd/muster/agent/agenttest].
package api
