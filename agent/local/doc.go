// Package local stores the services and checks registered at this agent, in memory and on disk, and
// synchronizes them with the catalog (anti-entropy sync). DESIGN.md explains the design.
//
// The agent is authoritative for its node: catalog entries that differ from the registry are
// corrected. The exceptions are the server's own service and the gossip health check, which the
// leader manages, and entries whose persisted definition is unreadable. An entry from another
// writer is logged before removal, with the Raft index that identifies the write in the history of
// changes.
//
// The components are:
//
//   - table (table.go, entry.go, due.go): the current registrations, check states and pending
//     catalog updates. It does no I/O.
//   - store (store.go, record.go, journal.go, saver.go): the files in the data directory.
//   - plan (plan.go): an atomic change to both the table and the store. [Registry] builds plans
//     from API requests (register.go), the configuration (load.go) and containers (containers.go).
//     A plan must fit the agent's memory limit (memory.go). collisions.go handles instances that
//     use the same check ID, and renumber.go keeps each result with its check when default check
//     IDs change.
//   - runners (runners.go, alias.go): run the checks and record their results in the table. After
//     the agent starts, firststatus.go decides the status of each check until its first result.
//   - syncer (sync.go, schedule.go): writes pending changes to the catalog, which is called a push
//     (push.go). It also runs full syncs, which first compare the table with the catalog
//     (compare.go). Its announcer (announce.go, behind.go) keeps a failed node out of discovery
//     until the node's catalog entries are up to date.
//
// A status change is written to the catalog immediately. A change of output alone waits for
// [Config.CheckUpdateInterval], so that variable output does not cause a write per run.
package local
