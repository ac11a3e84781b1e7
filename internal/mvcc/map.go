package mvcc

import "iter"

// Map is an immutable map from keys to rows, sorted by the bytes of the keys. Keys may contain
// arbitrary bytes. Use [New] to create an empty map, and a [Txn] to derive a new version from a
// map.
//
// The compiler builds all ordinary methods of a generic type again in each package that can reach
// the type, for each row type. It builds a method with a type parameter of its own only where that
// method is called. To keep builds quick, the methods of Map and Txn take their key as such a
// parameter, and their helpers belong to types that are not generic.
type Map[V any] struct{ tree *tree }

// New returns an empty map.
func New[V any]() Map[V] { return Map[V]{newTree()} }

// leaf is a stored row together with its hash and sizes (its stamp). The stamp lets a later change
// subtract the row from the state hash without encoding the row again.
type leaf struct {
	// row holds the map's value, of the type V. It is untyped because a type parameter here would
	// put a copy of the tree's code into the binary for every row type. Converting a pointer does
	// not allocate.
	row any
	stamp
}

// stamp holds the hash and the length in bytes of a row's canonical encoding. It is zero in maps
// that are not persisted, such as secondary indexes.
type stamp struct {
	sum    Hash
	size   uint32
	memory uint32 // estimated bytes in memory; see [Meter]
}

// Len returns the number of rows.
func (m Map[V]) Len() int { return m.tree.size }

// Get returns the row for key, and reports whether it exists. If w is not nil, w fires when the row
// is changed or deleted, or when a missing row is created.
func (m Map[V]) Get[K ~string](key K, w *Watch) (V, bool) {
	found := m.tree.root.get(string(key))
	switch {
	case w == nil:
	case found != nil:
		w.Add(found.notifier.listen())
	default:
		w.addMissing(m.tree.missing, &m.tree.missing.keys, string(key), m.tree.version)
	}
	return rowOf[V](found)
}

// unwrap returns the row of v.
func unwrap[V any](v *value) V {
	row, _ := v.row.row.(V) // fails only for a nil interface, which is the zero V
	return row
}

// rowOf returns the row in found, or false if found is nil.
func rowOf[V any](found *value) (row V, ok bool) {
	if found == nil {
		return row, false
	}
	return unwrap[V](found), true
}

// Prefix yields the rows whose keys begin with prefix, in key order. If w is not nil, w fires when
// any key with that prefix is created, changed or deleted.
func (m Map[V]) Prefix[K ~string](prefix K, w *Watch) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		if top := m.tree.watchBelow(string(prefix), w); top != nil {
			top.each(func(v *value) bool { return yield(v.key, unwrap[V](v)) })
		}
	}
}

// watchBelow returns the subtree of the keys that begin with prefix, or nil, and adds those keys to w.
func (t *tree) watchBelow(prefix string, w *Watch) *node {
	top := t.root.below(prefix)
	switch {
	case w == nil:
	case top != nil:
		w.Add(top.notifier.listen())
	default:
		w.addMissing(t.missing, &t.missing.prefixes, prefix, t.version)
	}
	return top
}

// Txn starts a transaction that records its changes in j. Pass nil for a map that is not persisted,
// such as a secondary index.
func (m Map[V]) Txn(j *Journal) *Txn[V] { return &Txn[V]{draft{base: m.tree, journal: j}} }

// Txn builds the next version of a [Map]. To roll a transaction back, discard it. A transaction
// copies nothing until its first change.
type Txn[V any] struct{ draft draft }

// draft is the part of a [Txn] that does not depend on the type of its rows.
type draft struct {
	base    *tree
	edit    *edit // nil until the first change
	journal *Journal
}

// open returns the edit that modifies the tree, and creates it on first use.
func (t *draft) open() *edit {
	if t.edit == nil {
		t.edit = t.base.edit()
	}
	return t.edit
}

// root returns the root of the tree, including the transaction's changes. The result is valid until
// the next change.
func (t *draft) root() *node {
	if t.edit == nil {
		return t.base.root
	}
	return t.edit.root
}

// Get returns the row for key, including the transaction's own changes.
func (t *Txn[V]) Get[K ~string](key K) (V, bool) {
	return rowOf[V](t.draft.root().get(string(key)))
}

// Prefix returns the rows whose keys begin with prefix, in key order. The result is a new slice, so
// the caller may change the transaction while it iterates.
func (t *Txn[V]) Prefix[K ~string](prefix K) []Pair[V] {
	var out []Pair[V]
	if top := t.draft.root().below(string(prefix)); top != nil {
		top.each(func(v *value) bool {
			out = append(out, Pair[V]{v.key, unwrap[V](v)})
			return true
		})
	}
	return out
}

// Has reports whether any key begins with prefix.
func (t *Txn[V]) Has[K ~string](prefix K) bool {
	top := t.draft.root().below(string(prefix))
	return top != nil && !top.each(func(*value) bool { return false })
}

// First returns the row with the smallest key that begins with prefix, including the transaction's
// own changes.
func (t *Txn[V]) First[K ~string](prefix K) (row V, ok bool) {
	if top := t.draft.root().below(string(prefix)); top != nil {
		top.each(func(v *value) bool {
			row, ok = unwrap[V](v), true
			return false
		})
	}
	return row, ok
}

// Pair is a row and its key.
type Pair[V any] struct {
	Key string
	Row V
}

// Set stores row under key. It returns the previous row, and reports whether there was one.
func (t *Txn[V]) Set[K ~string](key K, row V) (V, bool) {
	l := leaf{row: row}
	if t.draft.journal != nil {
		l.stamp = t.draft.journal.stamp(row)
	}
	old := t.draft.open().set(string(key), l)
	before, had := rowOf[V](old)
	if t.draft.journal != nil {
		c := Change{Key: string(key), After: row}
		var was stamp
		if had {
			c.Before, was = before, old.row.stamp
		}
		t.draft.record(c, was, l.stamp)
	}
	return before, had
}

// Delete removes the row for key. It returns the removed row, and reports whether there was one.
func (t *Txn[V]) Delete[K ~string](key K) (row V, had bool) {
	if t.draft.root().get(string(key)) == nil {
		return row, false
	}
	old := t.draft.open().remove(string(key))
	if t.draft.journal != nil {
		t.draft.record(Change{Key: string(key), Before: unwrap[V](old)}, old.row.stamp, stamp{})
	}
	return unwrap[V](old), true
}

// record adds a change, and the tree nodes copied for it, to the journal.
func (t *draft) record(c Change, old, now stamp) {
	t.journal.add(c, old, now)
	t.journal.copied += t.edit.copied
	t.edit.copied = 0
}

// Commit returns the next version of the map. It does not wake watchers; call [Txn.Notify] for
// that.
func (t *Txn[V]) Commit() Map[V] { return Map[V]{t.draft.commit()} }

func (t *draft) commit() *tree {
	if t.edit == nil {
		return t.base
	}
	return t.edit.commit()
}

// Notify wakes the watchers of all rows that the transaction changed. Call it once, after the new
// version has been made visible to readers. Otherwise a woken reader could read the old version
// again.
func (t *Txn[V]) Notify() {
	if t.draft.edit != nil {
		t.draft.edit.notify()
	}
}

// Path yields the rows whose keys are prefixes of key, shortest first, key
// itself included.
func (m Map[V]) Path[K ~string](key K) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		m.tree.root.path(string(key), func(v *value) bool { return yield(v.key, unwrap[V](v)) })
	}
}

// Each yields the rows of m in key order. It stops and returns false if yield returns false.
func Each[V any](m Map[V], yield func(row any) bool) bool {
	return m.tree.root.each(func(v *value) bool { return yield(unwrap[V](v)) })
}

// Load stores row under key if exists is true, and deletes the key otherwise.
func Load[V any](t *Txn[V], key string, row V, exists bool) {
	if exists {
		t.Set(key, row)
	} else {
		t.Delete(key)
	}
}

// Collect returns the rows of [Map.Prefix] as a list, which is never nil.
func Collect[R any](m Map[R], prefix string, w *Watch) []R {
	rows := []R{}
	for _, row := range m.Prefix(prefix, w) {
		rows = append(rows, row)
	}
	return rows
}

// RowsOf returns the rows of pairs as a list, which is never nil.
func RowsOf[R any](pairs []Pair[R]) []R {
	rows := make([]R, len(pairs))
	for i, p := range pairs {
		rows[i] = p.Row
	}
	return rows
}
