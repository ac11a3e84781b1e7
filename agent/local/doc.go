// Package local stores the services and checks registered at this agent, in memory and on
// disk, and synchronizes them with the catalog (anti-entropy).
//
// The agent is authoritative for its node: catalog entries that differ from the registry
// are corrected. The exceptions are the server's own service and the gossip health check,
// which the leader manages, and entries whose persisted definition is unreadable. An entry
// from another writer is logged before removal, with the index that identifies the write
// in the history.
//
// The components are:
//
//   - table (table.go, entry.go, due.go): current registrations, check states and pending
//     catalog updates. It does no I/O.
//   - store (store.go, record.go, journal.go): persistence.
//   - plan (plan.go): an atomic change to both. [Registry] builds plans from API requests
//     (register.go), the configuration (load.go) and containers (containers.go). A plan must
//     fit the agent's memory limit (memory.go).
//     Checks that share an ID are kept apart (collisions.go), and results follow the checks whose
//     default IDs change (renumber.go).
//   - runners (runners.go, alias.go): run checks and record their results in the table.
//     After a start, firststatus.go decides their status until the first result.
//   - syncer (sync.go, schedule.go): runs full syncs (compare.go) and catalog writes (push.go).
//     Its announcer (announce.go, behind.go) keeps a failed node from returning before them.
//
// A status change is written to the catalog immediately. A change of output alone waits
// for [Config.CheckUpdateInterval], so that variable output does not cause a write per run.
package local
