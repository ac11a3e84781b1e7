package kv

import (
	"bytes"
	"cmp"
	"time"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Txn builds the next version of a [Table]. To roll a transaction back, discard it.
type Txn struct {
	entries     mvcc.Txn[*Entry]
	tombstones  mvcc.Txn[*Tombstone]
	marks       mvcc.Txn[*LastModified]
	delays      mvcc.Txn[*Delay]
	held        mvcc.Txn[*Entry]
	withTTL     mvcc.Txn[*Entry]
	delaysByEnd mvcc.Txn[*Delay]
	last        uint64 // highest index of any row; becomes Table.index
	index       uint64 // Raft index of this change
	at          int64  // time of this change, in Unix milliseconds
	// ttl is the TTL for the entry that the running [Txn.Write] call stores. It is zero at all
	// other times.
	ttl time.Duration
	// timedDelays is set if the leader's timers end the lock delays that this transaction starts;
	// see [Txn.TimeDelays].
	timedDelays bool
	// prefixMarks is set if reaping a tombstone raises only the indexes of its key's prefixes; see
	// [Txn.KeepPrefixIndexes].
	prefixMarks bool
}

// Txn starts a transaction for a Raft index and the leader's time in Unix milliseconds. It records
// changed rows in j.
func (t Table) Txn(j *mvcc.Journal, index uint64, at int64) *Txn {
	return &Txn{
		entries:     *t.entries.Txn(j),
		tombstones:  *t.tombstones.Txn(j),
		marks:       *t.marks.Txn(j),
		delays:      *t.delays.Txn(j),
		held:        *t.held.Txn(nil),
		withTTL:     *t.withTTL.Txn(nil),
		delaysByEnd: *t.delaysByEnd.Txn(nil),
		last:        t.index,
		index:       index,
		at:          at,
	}
}

// Continue assigns the following changes to another Raft index and time, so that several log entries
// can share the transaction.
func (x *Txn) Continue(index uint64, at int64) { x.index, x.at = index, at }

// Commit returns the next table.
func (x *Txn) Commit() Table {
	return Table{
		entries:     x.entries.Commit(),
		tombstones:  x.tombstones.Commit(),
		marks:       x.marks.Commit(),
		delays:      x.delays.Commit(),
		held:        x.held.Commit(),
		withTTL:     x.withTTL.Commit(),
		delaysByEnd: x.delaysByEnd.Commit(),
		index:       x.last,
	}
}

// Notify wakes the watchers of changed rows.
func (x *Txn) Notify() {
	x.entries.Notify()
	x.tombstones.Notify()
	x.marks.Notify()
	x.delays.Notify()
	x.withTTL.Notify()
}

// Set applies a [Set] command.
func (x *Txn) Set(c *Set) {
	old, ok := x.entries.Get(c.Key)
	e := &Entry{Key: c.Key, Value: c.Value, Flags: c.Flags, Version: 1, CreateIndex: x.index, ModifyIndex: x.index}
	if x.ttl != 0 {
		e.TTL, e.TTLIndex, e.TTLStartedAt = x.ttl, x.index, x.at
	}
	if ok {
		// A plain write keeps the lock's holder, but resets LockIndex to zero. Clients expect this
		// behavior.
		e.Session, e.FencingToken, e.Version, e.CreateIndex = old.Session, old.FencingToken, old.Version+1, old.CreateIndex
		if x.unchanged(old, e) {
			return
		}
	}
	x.put(e)
}

// Expire applies an [Expire] command. It skips entries that have been written again since their TTL
// started.
func (x *Txn) Expire(c *Expire) {
	for _, l := range c.Lives {
		if e, ok := x.entries.Get(l.Key); ok && e.TTL != 0 && e.TTLIndex == l.TTLIndex {
			x.Delete(&Delete{Key: l.Key})
		}
	}
}

// unchanged reports whether writing e over old would leave the value, flags and lock the same. If
// so, it also copies the TTL of e to the stored entry. The entry keeps its ModifyIndex, so blocking
// queries do not return.
func (x *Txn) unchanged(old, e *Entry) bool {
	if !old.equal(e) {
		return false
	}
	if old.TTLIndex != e.TTLIndex {
		same := *old
		same.copyTTL(e)
		x.store(&same)
	}
	return true
}

// copyTTL gives e the TTL of o, including the index and time at which the TTL started.
func (e *Entry) copyTTL(o *Entry) {
	e.TTL, e.TTLIndex, e.TTLStartedAt = o.TTL, o.TTLIndex, o.TTLStartedAt
}

// store writes an entry without raising the table's index. On its own, it is for changes to a TTL
// or a fencing token, which keep the entry's ModifyIndex.
func (x *Txn) store(e *Entry) {
	if old, ok := x.entries.Set(e.Key, e); ok {
		x.setIndexed(old, false)
	}
	x.setIndexed(e, true)
}

// CAS applies a [CAS] command, and reports whether the entry was written.
func (x *Txn) CAS(c *CAS) bool {
	old, ok := x.entries.Get(c.Key)
	if ok != (c.Index != 0) || (ok && old.ModifyIndex != c.Index) {
		return false
	}
	x.Set(&Set{Key: c.Key, Value: c.Value, Flags: c.Flags})
	return true
}

// Delete applies a [Delete] command.
func (x *Txn) Delete(c *Delete) {
	if x.remove(c.Key) {
		x.addTombstone(c.Key, false)
	}
}

// remove deletes an entry without leaving a tombstone, and reports whether the entry existed.
func (x *Txn) remove(key string) bool {
	old, ok := x.entries.Delete(key)
	if ok {
		x.setIndexed(old, false)
	}
	return ok
}

// DeleteCAS applies a [DeleteCAS] command. It returns false if the entry exists with another
// ModifyIndex.
func (x *Txn) DeleteCAS(c *DeleteCAS) bool {
	old, ok := x.entries.Get(c.Key)
	if ok && old.ModifyIndex != c.Index {
		return false
	}
	x.Delete(&Delete{Key: c.Key})
	return true
}

// DeleteTree applies a [DeleteTree] command. One tombstone for the whole prefix replaces the
// tombstones of earlier deletions below it.
func (x *Txn) DeleteTree(c *DeleteTree) {
	gone := x.entries.Prefix(c.Prefix)
	if len(gone) == 0 {
		return
	}
	for _, p := range gone {
		x.remove(p.Key)
	}
	for _, p := range x.tombstones.Prefix(c.Prefix) {
		x.tombstones.Delete(p.Key)
	}
	if x.prefixMarks {
		for _, p := range x.marks.Prefix(markPrefix + c.Prefix) {
			x.marks.Delete(p.Key)
		}
	}
	if c.Prefix == "" {
		x.setReapedMark(x.index)
		return
	}
	x.addTombstone(c.Prefix, true)
}

// Reap applies a [Reap] command. It also removes lock delays that have expired.
func (x *Txn) Reap(c *Reap) {
	x.removeExpiredDelays()
	var highest uint64
	limit := x.markLimit()
	for _, p := range x.tombstones.Prefix("") {
		if p.Row.Index <= c.Index {
			x.tombstones.Delete(p.Key)
			highest = max(highest, p.Row.Index)
			if x.prefixMarks {
				x.markDeletion(p.Row, limit)
			}
		}
	}
	if x.prefixMarks {
		x.raise(markEmpty, highest)
	} else {
		x.raise(markReaped, highest)
	}
}

// Load restores a row from a snapshot or from the history. If after is nil, it deletes the row
// before instead. It returns false if the row's type belongs to another package.
func (x *Txn) Load(before, after any) bool {
	switch r := cmp.Or(after, before).(type) {
	case *Entry:
		if after == nil {
			x.remove(r.Key)
		} else {
			x.store(r)
		}
		x.last = max(x.last, r.ModifyIndex)
	case *Tombstone:
		mvcc.Load(&x.tombstones, r.Key, r, after != nil)
		x.last = max(x.last, r.Index)
	case *LastModified:
		mvcc.Load(&x.marks, r.Name, r, after != nil)
		x.last = max(x.last, r.Index)
	case *Delay:
		x.removeDelay(r.Key)
		if after != nil {
			x.putDelay(r)
		}
	default:
		return false
	}
	return true
}

// put stores e. If e is a new entry, put removes the tombstone of its key, because e has a higher
// index. The tombstone of a deleted tree is kept, because it also covers other keys.
func (x *Txn) put(e *Entry) {
	x.store(e)
	if e.Version == 1 {
		if d, ok := x.tombstones.Get(e.Key); ok && !d.Tree {
			x.tombstones.Delete(e.Key)
		}
	}
	x.last = x.index
}

// addTombstone records the deletion of a key or, if tree is true, of all keys that begin with it.
//
// A tree tombstone may already exist under the same key. With per-prefix marks, that tombstone is
// reaped early. Without them, the new tombstone also becomes a tree tombstone, so the newer index
// applies to both deletions.
func (x *Txn) addTombstone(key string, tree bool) {
	if d, ok := x.tombstones.Get(key); ok && d.Tree {
		if x.prefixMarks {
			x.markDeletion(d, x.markLimit())
			x.raise(markEmpty, d.Index)
		} else {
			tree = true
		}
	}
	x.tombstones.Set(key, &Tombstone{Key: key, Tree: tree, Index: x.index, At: x.at})
	x.last = x.index
}

func (x *Txn) setReapedMark(index uint64) {
	x.marks.Set(markReaped, &LastModified{Name: markReaped, Index: index})
	x.last = max(x.last, index)
}

// equal reports whether e and o have the same value, flags, session and LockIndex.
func (e *Entry) equal(o *Entry) bool {
	return e.Flags == o.Flags && e.Session == o.Session && e.LockIndex == o.LockIndex && bytes.Equal(e.Value, o.Value)
}
