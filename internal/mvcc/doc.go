// Package mvcc implements the persistent, ordered, watchable map on which all tables are
// built.
//
// A transaction creates a new version of a map and leaves the old one intact. Readers therefore
// need no locks, a snapshot is a pointer, and dropping a transaction rolls it back. The package
// also defines the request types that all layers share: [ReadOptions], [Meta], [Error] and
// [Origin].
//
// Suppose that a map has the keys app/a and db/x. One reader calls Prefix("app/", w), which
// subscribes its [Watch] to the tree node with that prefix. Another calls Get("app/b", w), and is
// registered in a separate index of missing keys. A writer then sets app/b in a [Txn], which copies
// only the nodes on the path to that key. The writer commits, makes the new version visible, and
// calls [Txn.Notify]. That wakes both readers, while a reader of db/x keeps sleeping.
//
// A reader of an outdated version cannot miss a change, because a watch on a node that has already
// been replaced fires immediately.
//
// The library go-immutable-radix also provides a persistent radix tree with watches. It is not
// used, because it allocates a channel for every node and every value, although almost none of them
// are ever watched.
package mvcc
