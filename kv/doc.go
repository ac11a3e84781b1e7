// Package kv implements the KV store: its table, commands and queries.
//
// The package has no I/O, clock or goroutines. Commands carry times and IDs, so every
// server applies them identically.
package kv
