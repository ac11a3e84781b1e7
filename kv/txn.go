package kv

import (
	"bytes"
	"time"

	"github.com/muster-sd/muster/kv/mvcc"
)

// Txn makes the next [Table]. Dropping it undoes it.
type Txn struct {
	entries     mvcc.Txn[*Entry]
	tombstones  mvcc.Txn[*Tombstone]
	marks       mvcc.Txn[*Mark]
	delays      mvcc.Txn[*Delay]
	held        mvcc.Txn[*Entry]
	withTTL     mvcc.Txn[*Entry]
	delaysByEnd mvcc.Txn[*Delay]
	last        uint64 // the table's index
	index       uint64 // of this change
	at          int64  // of this change, in Unix milliseconds
	// ttl is that of the entry which a [Write] is about to write.
	ttl time.Duration
	// timedDelays is set by [Txn.TimeDelays].
	timedDelays bool
	// prefixMarks is set by [Txn.MarkPrefixes].
	prefixMarks bool
}

// Txn begins the change of the given Raft index and leader's time in Unix
// milliseconds. Changed rows are noted in j.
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

// GoOn makes what follows the change of another Raft index and time.
func (x *Txn) GoOn(index uint64, at int64) { x.index, x.at = index, at }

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

// Notify wakes all who watch something that changed.
func (x *Txn) Notify() {
	x.entries.Notify()
	x.tombstones.Notify()
	x.marks.Notify()
	x.delays.Notify()
	x.withTTL.Notify()
}

// Set carries out a [Set].
func (x *Txn) Set(c *Set) {
	old, ok := x.entries.Get(c.Key)
	e := &Entry{Key: c.Key, Value: c.Value, Flags: c.Flags, Version: 1, CreateIndex: x.index, ModifyIndex: x.index}
	if x.ttl != 0 {
		e.Life, e.Born, e.BornAt = x.ttl, x.index, x.at
	}
	if ok {
		// A plain write keeps the lock's holder and, as clients know it, resets
		// the count of its acquisitions.
		e.Session, e.Fence, e.Version, e.CreateIndex = old.Session, old.Fence, old.Version+1, old.CreateIndex
		if x.unchanged(old, e) {
			return
		}
	}
	x.put(e)
}

// Expire carries out an [Expire].
func (x *Txn) Expire(c *Expire) {
	for _, l := range c.Lives {
		if e, ok := x.entries.Get(l.Key); ok && e.Life != 0 && e.Born == l.Born {
			x.Delete(&Delete{Key: l.Key})
		}
	}
}

// unchanged reports whether a write of e over old changes nothing that a client sees. The life
// of the entry is then that of e, and nobody is woken for it.
func (x *Txn) unchanged(old, e *Entry) bool {
	if !old.equal(e) {
		return false
	}
	if old.Born != e.Born {
		same := *old
		same.copyTTL(e)
		x.replace(old, &same)
	}
	return true
}

// copyTTL gives an entry the life of another.
func (e *Entry) copyTTL(o *Entry) { e.Life, e.Born, e.BornAt = o.Life, o.Born, o.BornAt }

// replace puts an entry in place of one that says the same to clients.
func (x *Txn) replace(old, now *Entry) {
	x.entries.Set(now.Key, now)
	x.updateDerived(old, now)
}

// CAS carries out a [CAS] and reports whether the entry was written.
func (x *Txn) CAS(c *CAS) bool {
	old, ok := x.entries.Get(c.Key)
	if ok != (c.Index != 0) || (ok && old.ModifyIndex != c.Index) {
		return false
	}
	x.Set(&Set{Key: c.Key, Value: c.Value, Flags: c.Flags})
	return true
}

// Delete carries out a [Delete].
func (x *Txn) Delete(c *Delete) {
	if x.remove(c.Key) {
		x.addTombstone(c.Key, false)
	}
}

// remove takes an entry out of the table, and reports whether there was one.
func (x *Txn) remove(key string) bool {
	old, ok := x.entries.Delete(key)
	if ok {
		x.updateDerived(old, nil)
	}
	return ok
}

// DeleteCAS carries out a [DeleteCAS] and reports whether the entry is gone.
func (x *Txn) DeleteCAS(c *DeleteCAS) bool {
	old, ok := x.entries.Get(c.Key)
	if ok && old.ModifyIndex != c.Index {
		return false
	}
	x.Delete(&Delete{Key: c.Key})
	return true
}

// DeleteTree carries out a [DeleteTree]. Deletions below the prefix that were
// remembered one by one are covered by the tree's own tombstone from then on.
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

// Reap carries out a [Reap]. Delays that are over are forgotten with it.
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

// Load puts back a row of a snapshot or of the history, or removes it if it is
// gone. It reports whether the row is one of this package's.
func (x *Txn) Load(before, after any) bool {
	row := after
	if row == nil {
		row = before
	}
	switch r := row.(type) {
	case *Entry:
		old, _ := x.entries.Get(r.Key)
		mvcc.Load(&x.entries, r.Key, r, after != nil)
		if after == nil {
			x.updateDerived(old, nil)
		} else {
			x.updateDerived(old, r)
		}
		x.last = max(x.last, r.ModifyIndex)
	case *Tombstone:
		mvcc.Load(&x.tombstones, r.Key, r, after != nil)
		x.last = max(x.last, r.Index)
	case *Mark:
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

// put writes e. A new entry covers the tombstone of its key, whose index it
// exceeds; a tree's tombstone stays, since it speaks for other keys too.
func (x *Txn) put(e *Entry) {
	old, _ := x.entries.Set(e.Key, e)
	x.updateDerived(old, e)
	if e.Version == 1 {
		if d, ok := x.tombstones.Get(e.Key); ok && !d.Tree {
			x.tombstones.Delete(e.Key)
		}
	}
	x.last = x.index
}

// addTombstone remembers a deletion. If the key is the prefix of a deleted tree, that tombstone is
// reaped early. Without prefix marks it is kept instead, and the newer index holds for both.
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
	x.marks.Set(markReaped, &Mark{Name: markReaped, Index: index})
	x.last = max(x.last, index)
}

// equal reports whether a write of o over e changes nothing that a client sees.
func (e *Entry) equal(o *Entry) bool {
	return e.Flags == o.Flags && e.Session == o.Session && e.LockIndex == o.LockIndex && bytes.Equal(e.Value, o.Value)
}
