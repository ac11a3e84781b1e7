// Package state implements the replicated state machine. The state is an immutable
// [View] that only commands from the Raft log replace.
//
// Each domain_*.go file declares one table with its rows, commands and queries, and
// schema.go lists the domains. Encoding, validation, dispatch, minimum protocol
// versions, cache keys and metric names derive from these declarations. The effects
// of one table's changes on another are in cascade.go.
package state
