package kv

import (
	"strings"

	"github.com/muster-sd/muster/kv/mvcc"
)

// Table holds the entries of one view. It never changes; [Table.Txn] makes the
// next one.
type Table struct {
	entries    mvcc.Map[*Entry]
	tombstones mvcc.Map[*Tombstone]
	marks      mvcc.Map[*Mark]
	delays     mvcc.Map[*Delay]

	// These are derived from entries and delays and not persisted: the entries that are locked,
	// by session and key, those that do not live for ever, and the delays by their end and key.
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
		marks:       mvcc.New[*Mark](),
		delays:      mvcc.New[*Delay](),
		held:        mvcc.New[*Entry](),
		withTTL:     mvcc.New[*Entry](),
		delaysByEnd: mvcc.New[*Delay](),
	}
}

// Len is the number of entries.
func (t Table) Len() int { return t.entries.Len() }

// Mortal are the entries that do not live for ever.
func (t Table) Mortal() mvcc.Map[*Entry] { return t.withTTL }

// Rows yields every persisted row, table by table in the order of their keys,
// until yield returns false.
func (t Table) Rows(yield func(row any) bool) bool {
	return mvcc.Each(t.entries, yield) && mvcc.Each(t.tombstones, yield) && mvcc.Each(t.marks, yield) && mvcc.Each(t.delays, yield)
}

// Get answers a [Get]: the entry, or nil, and the index of its last change, which
// for a missing key is its deletion.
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

// List answers a [List].
func (t Table) List(q *List, w *mvcc.Watch) ([]*Entry, uint64) {
	out := []*Entry{}
	var last uint64
	for _, e := range t.entries.Prefix(q.Prefix, w) {
		out = append(out, e)
		last = max(last, e.ModifyIndex)
	}
	return out, t.prefixIndex(q.Prefix, last)
}

// Keys answers a [Keys].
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

// Index returns the index that a [List] of a prefix has.
func (t Table) Index(prefix string, w *mvcc.Watch) uint64 {
	var last uint64
	for _, e := range t.entries.Prefix(prefix, w) {
		if last = max(last, e.ModifyIndex); prefix == "" {
			break // the table knows its own
		}
	}
	return t.prefixIndex(prefix, last)
}

// WatchPrefix makes a change of any key with a prefix wake w.
func (t Table) WatchPrefix(prefix string, w *mvcc.Watch) {
	t.entries.WatchPrefix(prefix, w)
}

// maxScan is the number of keys and tombstones that [Table.MayHaveChanged] examines.
const maxScan = 1024

// MayHaveChanged reports whether the [Table.Index] of a prefix exceeds index. It takes bounded time, and so
// also returns true for a large prefix.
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

// Locks answers a [Locks], without the times. It has the index of all keys.
func (t Table) Locks(w *mvcc.Watch) ([]*Lock, uint64) {
	out := []*Lock{}
	for _, e := range t.held.Prefix("", nil) {
		out = append(out, &Lock{Key: e.Key, Session: e.Session, Fence: e.Fence})
	}
	return out, t.Index("", w)
}

// prefixIndex is the index of all that begins with prefix, given the highest
// ModifyIndex there, or zero. It never falls: deletions below the prefix, and of trees
// that the prefix lies in, count until they are forgotten, and then a mark
// does. While the prefix has keys, writes and deletions elsewhere do not move it.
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

// Reapable returns the index of the newest tombstone that was made at or before
// the given time in Unix milliseconds, or zero if there is none: what a [Reap]
// of that index forgets.
func (t Table) Reapable(before int64) uint64 {
	var index uint64
	for _, d := range t.tombstones.Prefix("", nil) {
		if d.At <= before {
			index = max(index, d.Index)
		}
	}
	return index
}
