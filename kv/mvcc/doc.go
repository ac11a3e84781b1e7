// Package mvcc implements the persistent, ordered, watchable map on which all tables are
// built.
//
// A transaction creates a new version of a map and leaves the old one intact. Readers
// therefore need no locks, a snapshot is a pointer, and dropping a transaction rolls it
// back. The package also defines the request types that all layers share: [ReadOptions],
// [Meta], [Error] and [Origin].
package mvcc
