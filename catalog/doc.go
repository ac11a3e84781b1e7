// Package catalog implements the table of nodes and service instances, with its
// registration rules and queries.
//
// The package has no I/O, clock or goroutines.
//
// This package is part of the agent's implementation.
// Programs should import only [github.com/muster-sd/muster/api/client] and, in tests,
// [github.com/muster-sd/muster/agent/agenttest].
package catalog
