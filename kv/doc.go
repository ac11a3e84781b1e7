// Package kv implements the KV store: its table, commands and queries.
//
// The package has no I/O, clock or goroutines. Commands carry times and IDs, so every
// server applies them identically.
//
// This package is part of the agent's implementation.
// Programs should import only [github.com/muster-sd/muster/api/client] and, in tests,
// [github.com/muster-sd/muster/agent/agenttest].
package kv
