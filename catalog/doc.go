// Package catalog implements the table of nodes and service instances, with its
// registration rules and queries.
//
// The package has no I/O, clock or goroutines.
package catalog
