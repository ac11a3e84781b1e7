package kv

import "github.com/muster-sd/muster/kv/mvcc"

// Purge takes the values of a key, or of all keys that begin with it, out of tables of the past.
// They go on sharing what they shared.
type Purge struct {
	entries *mvcc.Rewrite[*Entry]
	rows    map[*Entry]*Entry
}

// NewPurge returns a purge of a key or, with tree, of all keys that begin with it.
func NewPurge(key string, tree bool) *Purge {
	p := &Purge{rows: map[*Entry]*Entry{}}
	p.entries = mvcc.NewRewrite(key, tree, p.Entry)
	return p
}

// Entry returns an entry without its value.
func (p *Purge) Entry(e *Entry) *Entry {
	if e == nil || len(e.Value) == 0 {
		return e
	}
	bare := p.rows[e]
	if bare == nil {
		bare = new(Entry)
		*bare = *e
		bare.Value = purgedValue[:0]
		p.rows[e] = bare
	}
	return bare
}

// Table returns a table without the values. It is for reading: nothing can be locked in it.
func (p *Purge) Table(t Table) Table {
	t.entries = p.entries.Map(t.entries)
	t.held, t.withTTL = mvcc.New[*Entry](), mvcc.New[*Entry]()
	return t
}

// purgedValue backs the empty value of every purged entry. Its address marks them, so
// the stored row needs no field for something that only the history contains.
var purgedValue [1]byte

// Purged reports whether e is an entry of the history whose value was purged.
func (e *Entry) Purged() bool {
	return e != nil && cap(e.Value) == 1 && &e.Value[:1][0] == &purgedValue[0]
}
