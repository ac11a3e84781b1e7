package kv

import (
	"iter"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Purge erases the values of a key, or of all keys with a prefix, from the old versions of the
// table that the history retains. Memory that those versions shared before is still shared
// afterwards.
type Purge struct {
	entries *mvcc.Rewrite[*Entry]
	rows    map[*Entry]*Entry
}

// NewPurge returns a Purge for one key or, if tree is true, for all keys that begin with key.
func NewPurge(key string, tree bool) *Purge {
	p := &Purge{rows: map[*Entry]*Entry{}}
	p.entries = mvcc.NewRewrite(key, tree, p.Entry)
	return p
}

// Entry returns e without its value, for use in the history after a purge.
func (p *Purge) Entry(e *Entry) *Entry {
	if e == nil || len(e.Value) == 0 {
		return e
	}
	bare := p.rows[e]
	if bare == nil {
		bare = new(*e)
		bare.Value = purgedValue[:0]
		p.rows[e] = bare
	}
	return bare
}

// Table returns a copy of t without the purged values. The copy is only for reading, because it
// lacks the secondary indexes of locked keys and of keys with a TTL.
func (p *Purge) Table(t Table) Table {
	t.entries = p.entries.Map(t.entries)
	t.held, t.withTTL = mvcc.New[*Entry](), mvcc.New[*Entry]()
	return t
}

// Conceal returns a copy of the old table t without the given keys. A key that still exists in the
// table now is kept with a purged value instead, so that a reader does not mistake it for absent.
// The copy is only for reading.
func (t Table) Conceal(keys iter.Seq[string], now Table) Table {
	entries, held := t.entries.Txn(nil), t.held.Txn(nil)
	for key := range keys {
		old, existed := entries.Delete(key)
		if !existed {
			continue
		}
		held.Delete(heldKey(old.Session, key))
		if _, exists := now.entries.Get(key, nil); exists {
			entries.Set(key, &Entry{Key: key, Value: purgedValue[:0]})
		}
	}
	t.entries, t.held = entries.Commit(), held.Commit()
	return t
}

// purgedValue is the backing array of the empty Value of every purged entry. [Entry.Purged]
// recognizes such entries by its address. That avoids adding a field to the stored row for a
// condition that occurs only in the history.
var purgedValue [1]byte

// Purged reports whether e is an entry of the history whose value was purged.
func (e *Entry) Purged() bool {
	return e != nil && cap(e.Value) == 1 && &e.Value[:1][0] == &purgedValue[0]
}
