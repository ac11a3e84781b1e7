package kv

import (
	"strings"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Table is one immutable version of the KV store. [Table.Txn] creates the next version.
type Table struct {
	entries    mvcc.Map[*Entry]
	tombstones mvcc.Map[*Tombstone]
	marks      mvcc.Map[*LastModified]
	delays     mvcc.Map[*Delay]

	// These secondary indexes are derived from entries and delays, and are not persisted. held has
	// the locked entries, by session and key. withTTL has the entries that have a TTL. delaysByEnd
	// has the lock delays that end by the clock, ordered by their end time.
	held        mvcc.Map[*Entry]
	withTTL     mvcc.Map[*Entry]
	delaysByEnd mvcc.Map[*Delay]

	// index is the highest index of any entry, tombstone or mark.
	index uint64
}

// NewTable returns an empty table.
func NewTable() Table {
	return Table{
		entries:     mvcc.New[*Entry](),
		tombstones:  mvcc.New[*Tombstone](),
		marks:       mvcc.New[*LastModified](),
		delays:      mvcc.New[*Delay](),
		held:        mvcc.New[*Entry](),
		withTTL:     mvcc.New[*Entry](),
		delaysByEnd: mvcc.New[*Delay](),
	}
}

// Len returns the number of entries.
func (t Table) Len() int { return t.entries.Len() }

// WithTTL returns the entries that have a TTL, by key.
func (t Table) WithTTL() mvcc.Map[*Entry] { return t.withTTL }

// Rows yields every persisted row, ordered by row type and then by key. It stops and returns false
// if yield returns false.
func (t Table) Rows(yield func(row any) bool) bool {
	return mvcc.Each(t.entries, yield) && mvcc.Each(t.tombstones, yield) && mvcc.Each(t.marks, yield) && mvcc.Each(t.delays, yield)
}

// Get executes a [Get] query. It returns the entry and the index of its last change. For a missing
// key, it returns nil and an index that is at least that of the key's deletion.
func (t Table) Get(q *Get, w *mvcc.Watch) (*Entry, uint64) {
	if e, ok := t.entries.Get(q.Key, w); ok {
		return e, e.ModifyIndex
	}
	last := t.reaped()
	for _, d := range t.tombstones.Path(q.Key) {
		if d.Tree || d.Key == q.Key {
			last = max(last, d.Index)
		}
	}
	return nil, last
}

// List executes a [List] query, and returns the entries and the index of the prefix.
func (t Table) List(q *List, w *mvcc.Watch) ([]*Entry, uint64) {
	out := []*Entry{}
	var last uint64
	for _, e := range t.entries.Prefix(q.Prefix, w) {
		out = append(out, e)
		last = max(last, e.ModifyIndex)
	}
	return out, t.prefixIndex(q.Prefix, last)
}

// Keys executes a [Keys] query, and returns the keys and the index of the prefix.
func (t Table) Keys(q *Keys, w *mvcc.Watch) ([]string, uint64) {
	out := []string{}
	var last uint64
	for key, e := range t.entries.Prefix(q.Prefix, w) {
		last = max(last, e.ModifyIndex)
		if q.Separator != "" {
			if i := strings.Index(key[len(q.Prefix):], q.Separator); i >= 0 {
				key = key[:len(q.Prefix)+i+len(q.Separator)]
			}
			if n := len(out); n > 0 && out[n-1] == key {
				continue
			}
		}
		out = append(out, key)
	}
	return out, t.prefixIndex(q.Prefix, last)
}

// Index returns the index that [Table.List] would return for prefix, without building the list.
func (t Table) Index(prefix string, w *mvcc.Watch) uint64 {
	var last uint64
	for _, e := range t.entries.Prefix(prefix, w) {
		if last = max(last, e.ModifyIndex); prefix == "" {
			break // the index of the whole table is stored in t.index
		}
	}
	return t.prefixIndex(prefix, last)
}

// WatchPrefix makes w fire when any key that begins with prefix changes.
func (t Table) WatchPrefix(prefix string, w *mvcc.Watch) {
	t.entries.WatchPrefix(prefix, w)
}

// maxScan is the number of keys and tombstones that [Table.MayHaveChanged] examines.
const maxScan = 1024

// MayHaveChanged reports whether the [Table.Index] of prefix exceeds index. To bound its running
// time, it returns true without checking if the prefix has more than maxScan keys and tombstones.
func (t Table) MayHaveChanged(prefix string, index uint64) bool {
	rows := 0
	for range t.entries.Prefix(prefix, nil) {
		if rows++; rows > maxScan {
			return true
		}
	}
	for range t.tombstones.Prefix(prefix, nil) {
		if rows++; rows > maxScan {
			return true
		}
	}
	return t.Index(prefix, nil) > index
}

// Locks executes a [Locks] query, but leaves [Lock.Since] zero. The returned index is the index of
// the whole table.
func (t Table) Locks(w *mvcc.Watch) ([]*Lock, uint64) {
	out := []*Lock{}
	for _, e := range t.held.Prefix("", nil) {
		out = append(out, &Lock{Key: e.Key, Session: e.Session, FencingToken: e.FencingToken})
	}
	return out, t.Index("", w)
}

// prefixIndex returns the index of the last change to any key that begins with prefix. last is the
// highest ModifyIndex of the existing keys with that prefix, or zero if there are none.
//
// The index never decreases. Deletions below the prefix, and deletions of a tree that contains the
// prefix, count through their tombstones. After the tombstones are reaped, they count through
// marks. As long as the prefix has keys, changes outside it do not affect its index.
func (t Table) prefixIndex(prefix string, last uint64) uint64 {
	if prefix == "" {
		return max(t.index, 1)
	}
	if last == 0 {
		last = t.reaped()
	} else {
		last = max(last, t.reapedBelow(prefix))
	}
	for _, d := range t.tombstones.Prefix(prefix, nil) {
		last = max(last, d.Index)
	}
	for _, d := range t.tombstones.Path(prefix) {
		if d.Tree {
			last = max(last, d.Index)
		}
	}
	return last
}

// Reapable returns the index to use in a [Reap] command that removes the tombstones created at or
// before a time in Unix milliseconds. It returns zero if there is no such tombstone.
func (t Table) Reapable(before int64) uint64 {
	var index uint64
	for _, d := range t.tombstones.Prefix("", nil) {
		if d.At <= before {
			index = max(index, d.Index)
		}
	}
	return index
}
