// Package session implements the session table with its commands and queries. A session
// belongs to a node, may depend on health checks, and can lock keys. Package agent/state
// applies the effects of its invalidation to other tables.
//
// The package has no I/O, clock or goroutines.
package session
