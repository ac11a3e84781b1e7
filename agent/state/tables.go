package state

import (
	"cmp"
	"fmt"
)

// table declares an immutable table T and its transaction type X. A table without
// rows leaves state hashes and snapshots unchanged.
type table[T any, X interface {
	tableTxn
	Commit() T
}] struct {
	// field locates the table in a view.
	field func(*View) *T
	// empty returns a table without rows.
	empty func() T
	// rows yields the persisted rows in a deterministic order.
	rows func(T, func(row any) bool) bool
	// begin starts a transaction that records its changes in tx.journal.
	begin func(t T, tx *Txn) X
	// advance is optional. It assigns the further changes of an open transaction to another log
	// entry, which lets entries share the transaction during replay; see [Machine.Expect].
	advance func(x X, index uint64, at int64)
	// noHistory keeps the table's changes and versions out of the [History]. A command that
	// opens such a table must change no other.
	noHistory bool
}

// tableTxn is an open transaction on one table.
type tableTxn interface {
	// Load inserts the row after or, if after is nil, deletes the row before. It does no validation
	// and has no side effects on other rows. It reports whether the row type belongs to the table.
	Load(before, after any) bool
	// Notify wakes the watchers of changed rows.
	Notify()
}

type tableSpec struct {
	init    func(*View)
	rows    func(*View, func(row any) bool) bool
	begin   func(*Txn) tableTxn
	commit  func(x tableTxn, next *View)
	advance func(x tableTxn, index uint64, at int64)
	clear   func(*View) // nil if the history retains the table
}

func (t table[T, X]) spec() *tableSpec {
	s := &tableSpec{
		init:   func(v *View) { *t.field(v) = t.empty() },
		rows:   func(v *View, yield func(any) bool) bool { return t.rows(*t.field(v), yield) },
		begin:  func(tx *Txn) tableTxn { return t.begin(*t.field(tx.base), tx) },
		commit: func(x tableTxn, next *View) { *t.field(next) = x.(X).Commit() },
	}
	if t.noHistory {
		empty := t.empty()
		s.clear = func(v *View) { *t.field(v) = empty }
	}
	if t.advance != nil {
		s.advance = func(x tableTxn, index uint64, at int64) { t.advance(x.(X), index, at) }
	}
	return s
}

// row declares the persisted row type *R.
type row[R any] struct {
	kind byte
	// since is the protocol version that introduced the row, or zero if every release has it.
	since int
	// fieldsSince optionally returns the protocol version that a row's contents require.
	fieldsSince func(*R) int
	// name is the row's type in [View.WriteJSON].
	name string
	// group is the Consul-compatible name under which [View.Inspect] counts the row.
	// It defaults to name.
	group string
	// indexes estimates the memory of the row's map entries, including those in secondary indexes.
	// If it is nil, the row is assumed to need one entry; see [indexEntries].
	indexes func(*R) int
	// reclaimable leaves the row out of [View.Bytes].
	reclaimable bool
}

type rowSpec struct {
	store       store
	indexes     func(any) int
	kind        byte
	name, group string
	need        Need
	table       *tableSpec
	new         func() any
}

func (r row[R]) spec(t *tableSpec, s store) *rowSpec {
	if r.reclaimable {
		s = uncounted
	}
	return &rowSpec{
		store: s, indexes: erase(r.indexes),
		kind: r.kind, name: r.name, group: cmp.Or(r.group, r.name), table: t, new: newOf[R],
		need: Need{Version: r.since, Fields: erase(r.fieldsSince)},
	}
}

// rowSpecOf returns the declaration of a row's type. It panics if there is none.
func rowSpecOf(row any) *rowSpec {
	spec := schema.rows.of(row)
	if spec == nil {
		panic(fmt.Sprintf("state: undeclared row type %T", row))
	}
	return spec
}
