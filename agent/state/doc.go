// Package state implements the replicated state machine. The state is an immutable [View], and
// applying a command from the Raft log produces the next view.
//
// Each domain_*.go file declares one table with its rows, commands and queries, and schema.go lists
// those domains. Encoding, validation, dispatch, minimum protocol versions, cache keys and metric
// names derive from these declarations. The effects of one table's changes on another are in
// cascade.go. DESIGN.md explains the design.
package state
