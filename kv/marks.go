package kv

import "sort"

// Names of [LastModified] rows. When a tombstone is reaped (removed), a mark keeps its index, so that the
// index of a key or prefix never decreases.
//
// Marks do not accumulate, because a new mark replaces the older marks at all prefixes of the
// deleted key. Earlier releases ignore the per-prefix marks in a snapshot. That is safe, because a
// restore raises all indexes anyway.
const (
	// markReaped names the mark whose index is a lower bound for the index of every prefix and of
	// every missing key.
	markReaped = "reaped"
	// markEmpty names the mark that is the minimum index of missing keys, and of prefixes without
	// keys. One mark is enough for all of them, because the next key that is written there has a
	// higher index than any earlier deletion.
	markEmpty = "empty"
	// markPrefix begins the name of a mark for one key prefix. The index that such a mark stores is
	// a lower bound for the last-modified index of that key prefix, and of each shorter prefix that
	// contains its keys. For example, the mark "prefix/app/db" applies to "app/db" and "app/".
	markPrefix = "prefix/"
)

// truncateForMark shortens a key or prefix to maxMarkedBytes, the longest prefix that can have its
// own mark.
func truncateForMark(key string) string { return key[:min(len(key), maxMarkedBytes)] }

// markIndex returns the index that the named mark stores, or 1 if there is no such mark.
func (t Table) markIndex(name string) uint64 {
	if m, ok := t.marks.Get(name, nil); ok {
		return max(m.Index, 1)
	}
	return 1
}

// reaped returns the highest index of any deletion whose tombstone has been reaped (removed), or 1
// if there is none.
func (t Table) reaped() uint64 { return max(t.markIndex(markReaped), t.markIndex(markEmpty)) }

// reapedBelow returns the highest index of the deletions below prefix whose tombstones have been
// removed, like [Table.reaped] for the whole table. The prefix must have keys.
func (t Table) reapedBelow(prefix string) uint64 {
	last := t.markIndex(markReaped)
	for _, m := range t.marks.Prefix(markPrefix+truncateForMark(prefix), nil) {
		last = max(last, m.Index)
	}
	return last
}

// KeepPrefixIndexes enables per-prefix marks for this transaction: reaping a tombstone then raises only
// the indexes of the prefixes of its key. Without this call, reaping raises the index of every
// prefix, which is the effect that log entries from earlier releases must keep.
func (x *Txn) KeepPrefixIndexes() { x.prefixMarks = true }

// raise sets the named mark to index, unless the mark is already at least that high.
func (x *Txn) raise(name string, index uint64) {
	if m, ok := x.marks.Get(name); index > 0 && (!ok || m.Index < index) {
		x.marks.Set(name, &LastModified{Name: name, Index: index})
		x.last = max(x.last, index)
	}
}

// markLimit returns the maximum number of marks for the table's current size.
func (x *Txn) markLimit() int {
	return spareMarks + marksPerKey*(x.entries.Peek().Len()+x.tombstones.Peek().Len())
}

// markDeletion preserves the index of a tombstone that is being removed. It stores the index in a
// mark for the longest prefix of the tombstone's key that still has keys. The caller must also
// raise markEmpty, which covers the longer prefixes that have no keys.
//
// Once the number of marks has reached limit, the index goes into markReaped instead, which raises
// the index of every prefix.
func (x *Txn) markDeletion(d *Tombstone, limit int) {
	key := truncateForMark(d.Key)
	var superseded []string
	for name, m := range x.marks.Peek().Path(markPrefix + key) {
		if m.Index <= d.Index {
			superseded = append(superseded, name)
		}
	}
	for _, name := range superseded {
		x.marks.Delete(name)
	}
	if x.marks.Peek().Len() >= limit || (d.Tree && x.hasOlder(d)) {
		x.raise(markReaped, d.Index)
		return
	}
	shared := sort.Search(len(key), func(i int) bool { return !x.entries.Has(key[:i+1]) })
	x.raise(markPrefix+key[:shared], d.Index)
}

// hasOlder reports whether an entry whose key begins with that of d, the tombstone of a deleted
// prefix, is older than d. In that case, d also determines the index of prefixes that are longer
// than its key. Only [Txn.addTombstone] creates such a tombstone, and only if per-prefix marks are
// disabled.
func (x *Txn) hasOlder(d *Tombstone) bool {
	for _, e := range x.entries.Peek().Prefix(d.Key, nil) {
		if e.ModifyIndex < d.Index {
			return true
		}
	}
	return false
}
