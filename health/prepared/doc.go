// Package prepared implements prepared queries, which are stored service lookups: their
// table, commands, templates and instance selection.
//
// The package has no I/O, clock or goroutines.
package prepared
