package mvcc

import "iter"

// Map is an immutable map from keys to rows, sorted by the bytes of the keys. Keys may contain
// arbitrary bytes. Use [New] to create an empty map, and a [Txn] to derive a new version from a
// map.
type Map[V any] struct {
	tree *tree[leaf]
}

// New returns an empty map.
func New[V any]() Map[V] { return Map[V]{tree: newTree[leaf]()} }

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
func (m Map[V]) Get(key string, w *Watch) (V, bool) {
	found := m.tree.root.get(key)
	switch {
	case w == nil:
	case found != nil:
		w.Add(found.notifier.listen())
	default:
		w.addMissing(m.tree.missing, &m.tree.missing.keys, key, m.tree.version)
	}
	return rowOf[V](found)
}

// unwrap returns the row of v.
func unwrap[V any](v *value[leaf]) V {
	row, _ := v.row.row.(V) // fails only for a nil interface, which is the zero V
	return row
}

// rowOf returns the row in found, or false if found is nil.
func rowOf[V any](found *value[leaf]) (row V, ok bool) {
	if found == nil {
		return row, false
	}
	return unwrap[V](found), true
}

// Prefix yields the rows whose keys begin with prefix, in key order. If w is not nil, w fires when
// any key with that prefix is created, changed or deleted.
func (m Map[V]) Prefix(prefix string, w *Watch) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		top := m.tree.root.below(prefix)
		switch {
		case w == nil:
		case top != nil:
			w.Add(top.notifier.listen())
		default:
			w.addMissing(m.tree.missing, &m.tree.missing.prefixes, prefix, m.tree.version)
		}
		if top != nil {
			top.each(func(v *value[leaf]) bool { return yield(v.key, unwrap[V](v)) })
		}
	}
}

// Txn starts a transaction that records its changes in j. Pass nil for a map that is not persisted,
// such as a secondary index.
func (m Map[V]) Txn(j *Journal) *Txn[V] { return &Txn[V]{base: m.tree, journal: j} }

// Txn builds the next version of a [Map]. To roll a transaction back, discard it. A transaction
// copies nothing until its first change.
type Txn[V any] struct {
	base    *tree[leaf]
	edit    *edit[leaf] // nil until the first change
	journal *Journal
}

// open returns the edit that modifies the tree, and creates it on first use.
func (t *Txn[V]) open() *edit[leaf] {
	if t.edit == nil {
		t.edit = t.base.edit()
	}
	return t.edit
}

// root returns the root of the tree, including the transaction's changes. The result is valid until
// the next change.
func (t *Txn[V]) root() *node[leaf] {
	if t.edit == nil {
		return t.base.root
	}
	return t.edit.root
}

// Get returns the row for key, including the transaction's own changes.
func (t *Txn[V]) Get(key string) (V, bool) {
	return rowOf[V](t.root().get(key))
}

// Prefix returns the rows whose keys begin with prefix, in key order. The result is a new slice, so
// the caller may change the transaction while it iterates.
func (t *Txn[V]) Prefix(prefix string) []Pair[V] {
	var out []Pair[V]
	if top := t.root().below(prefix); top != nil {
		top.each(func(v *value[leaf]) bool {
			out = append(out, Pair[V]{v.key, unwrap[V](v)})
			return true
		})
	}
	return out
}

// Has reports whether any key begins with prefix.
func (t *Txn[V]) Has(prefix string) bool {
	top := t.root().below(prefix)
	return top != nil && !top.each(func(*value[leaf]) bool { return false })
}

// First returns the row with the smallest key that begins with prefix, including the transaction's
// own changes.
func (t *Txn[V]) First(prefix string) (row V, ok bool) {
	if top := t.root().below(prefix); top != nil {
		top.each(func(v *value[leaf]) bool {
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
func (t *Txn[V]) Set(key string, row V) (V, bool) {
	l := leaf{row: row}
	if t.journal != nil {
		l.stamp = t.journal.stamp(row)
	}
	old := t.open().set(key, l)
	before, had := rowOf[V](old)
	if t.journal != nil {
		c := Change{Key: key, After: row}
		var was stamp
		if had {
			c.Before, was = before, old.row.stamp
		}
		t.record(c, was, l.stamp)
	}
	return before, had
}

// Delete removes the row for key. It returns the removed row, and reports whether there was one.
func (t *Txn[V]) Delete(key string) (row V, had bool) {
	if t.root().get(key) == nil {
		return row, false
	}
	old := t.open().remove(key)
	if t.journal != nil {
		t.record(Change{Key: key, Before: unwrap[V](old)}, old.row.stamp, stamp{})
	}
	return unwrap[V](old), true
}

// record adds a change, and the tree nodes copied for it, to the journal.
func (t *Txn[V]) record(c Change, old, now stamp) {
	t.journal.add(c, old, now)
	t.journal.copied += t.edit.copied
	t.edit.copied = 0
}

// Commit returns the next version of the map. It does not wake watchers; call [Txn.Notify] for
// that.
func (t *Txn[V]) Commit() Map[V] {
	if t.edit == nil {
		return Map[V]{tree: t.base}
	}
	return Map[V]{tree: t.edit.commit()}
}

// Notify wakes the watchers of all rows that the transaction changed. Call it once, after the new
// version has been made visible to readers. Otherwise a woken reader could read the old version
// again.
func (t *Txn[V]) Notify() {
	if t.edit != nil {
		t.edit.notify()
	}
}

// Path yields the rows whose keys are prefixes of key, shortest first, key
// itself included.
func (m Map[V]) Path(key string) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		m.tree.root.path(key, func(v *value[leaf]) bool { return yield(v.key, unwrap[V](v)) })
	}
}

// Each yields the rows of m in key order. It stops and returns false if yield returns false.
func Each[V any](m Map[V], yield func(row any) bool) bool {
	return m.tree.root.each(func(v *value[leaf]) bool { return yield(unwrap[V](v)) })
}

// Load stores row under key if exists is true, and deletes the key otherwise.
func Load[V any](t *Txn[V], key string, row V, exists bool) {
	if exists {
		t.Set(key, row)
	} else {
		t.Delete(key)
	}
}
