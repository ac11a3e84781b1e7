package kv

import "sort"

// Marks keep indexes from falling once tombstones are reaped. These are their names.
const (
	// markReaped applies to every prefix and missing key.
	markReaped = "reaped"
	// markEmpty applies to missing keys, and to prefixes without keys.
	markEmpty = "empty"
	// markPrefix precedes a prefix. Such a mark applies to it and to its own prefixes.
	markPrefix = "prefix/"
)

// truncateForMark shortens a key or prefix to the part that marks distinguish.
func truncateForMark(key string) string { return key[:min(len(key), maxMarkedBytes)] }

// markIndex returns the index of a mark, and at least 1.
func (t Table) markIndex(name string) uint64 {
	if m, ok := t.marks.Get(name, nil); ok {
		return max(m.Index, 1)
	}
	return 1
}

// reaped returns the highest index of all reaped deletions, and at least 1.
func (t Table) reaped() uint64 { return max(t.markIndex(markReaped), t.markIndex(markEmpty)) }

// reapedBelow is like reaped for the deletions below a prefix that has keys.
func (t Table) reapedBelow(prefix string) uint64 {
	last := t.markIndex(markReaped)
	for _, m := range t.marks.Prefix(markPrefix+truncateForMark(prefix), nil) {
		last = max(last, m.Index)
	}
	return last
}

// MarkPrefixes makes this change keep a reaped deletion's index only for the prefixes of its key.
// Otherwise it raises the index of every prefix, as the log entries of earlier releases must.
func (x *Txn) MarkPrefixes() { x.prefixMarks = true }

// raise sets a mark to index, unless it is that high already.
func (x *Txn) raise(name string, index uint64) {
	if m, ok := x.marks.Get(name); index > 0 && (!ok || m.Index < index) {
		x.marks.Set(name, &Mark{Name: name, Index: index})
		x.last = max(x.last, index)
	}
}

// markLimit returns the number of marks that the table may have.
func (x *Txn) markLimit() int {
	return spareMarks + marksPerKey*(x.entries.Peek().Len()+x.tombstones.Peek().Len())
}

// markDeletion keeps the index of a tombstone at the longest prefix of its key that still has keys.
// The caller must raise markEmpty, which covers the longer ones.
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

// hasOlder reports whether a tree's tombstone is newer than an entry in that tree, and so determines
// the index of longer prefixes. Only [Txn.addTombstone] without prefix marks leaves such a tombstone.
func (x *Txn) hasOlder(d *Tombstone) bool {
	for _, e := range x.entries.Peek().Prefix(d.Key, nil) {
		if e.ModifyIndex < d.Index {
			return true
		}
	}
	return false
}
