package mvcc

import "iter"

// Map is a persistent map from keys of arbitrary bytes to rows, in byte order
// of the keys. A Map never changes; a [Txn] makes the next one. [New] makes an
// empty one.
type Map[V any] struct {
	tree *tree[leaf]
}

// New returns an empty map.
func New[V any]() Map[V] { return Map[V]{tree: newTree[leaf]()} }

// leaf is a row with what the state hash needs to forget it again.
type leaf struct {
	// row holds a V. A type parameter here would put a copy of the tree's code into the
	// binary for every row type. Converting a pointer does not allocate.
	row any
	stamp
}

// stamp is the hash of a row's canonical encoding and its length in bytes. It
// is zero in maps that are derived from others and not persisted.
type stamp struct {
	sum    Sum
	size   uint32
	memory uint32 // see [Meter]
}

// Len is the number of rows.
func (m Map[V]) Len() int { return m.tree.size }

// Get returns the row of key and puts it under watch. Watching a missing key wakes
// when it appears.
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

// rowOf is the row of a value that may be nil.
func rowOf[V any](found *value[leaf]) (row V, ok bool) {
	if found == nil {
		return row, false
	}
	return unwrap[V](found), true
}

// Prefix yields the rows whose keys begin with prefix, in the order of their
// keys, and puts the whole range under watch.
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

// Txn begins a transaction. Changes of persisted rows are noted in j; a map
// that is derived from others passes nil.
func (m Map[V]) Txn(j *Journal) *Txn[V] { return &Txn[V]{base: m.tree, journal: j} }

// Txn makes the next version of a [Map]. Dropping it undoes it. One that changes
// nothing costs nothing.
type Txn[V any] struct {
	base    *tree[leaf]
	edit    *edit[leaf] // nil until the first change
	journal *Journal
}

// open is the edit of the tree, for a change.
func (t *Txn[V]) open() *edit[leaf] {
	if t.edit == nil {
		t.edit = t.base.edit()
	}
	return t.edit
}

// root is the tree as it is now, until the next change.
func (t *Txn[V]) root() *node[leaf] {
	if t.edit == nil {
		return t.base.root
	}
	return t.edit.root
}

// Get returns the row of key as the transaction has it now.
func (t *Txn[V]) Get(key string) (V, bool) {
	return rowOf[V](t.root().get(key))
}

// Prefix returns the rows whose keys begin with prefix as they are now, in
// order. What the transaction does next does not change the list.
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

// First returns the first row whose key begins with prefix, as it is now.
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

// Set puts row at key and returns the row that stood there, if any.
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

// Delete removes the row of key and returns it, if there was one.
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

// Commit returns the next version. Nobody is woken until [Txn.Notify].
func (t *Txn[V]) Commit() Map[V] {
	if t.edit == nil {
		return Map[V]{tree: t.base}
	}
	return Map[V]{tree: t.edit.commit()}
}

// Notify wakes all who watch something that the transaction changed. It is
// called once, after the new version can be seen.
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

// Each yields the rows of m in order until yield returns false, and reports
// whether all were taken.
func Each[V any](m Map[V], yield func(row any) bool) bool {
	return m.tree.root.each(func(v *value[leaf]) bool { return yield(unwrap[V](v)) })
}

// Load sets the row of key, or removes it if it is not there any more.
func Load[V any](t *Txn[V], key string, row V, exists bool) {
	if exists {
		t.Set(key, row)
	} else {
		t.Delete(key)
	}
}
