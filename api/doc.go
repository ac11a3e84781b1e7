// Package api implements the Consul-compatible HTTP API: routes, parameters, JSON formats, status
// codes and error messages, in one file per resource. It reaches the agent through the interfaces
// in [Deps].
package api
