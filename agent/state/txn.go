package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Txn builds the next [View]. Its changes are invisible until it is committed, and
// dropping it rolls them back. Tables are opened on first use.
type Txn struct {
	base  *View
	index uint64
	at    int64
	// origin identifies the source of the log entry. Commands that can share a transaction with
	// other log entries must not read it.
	origin mvcc.Origin
	// version is the protocol version under which the log entry takes effect: the recorded version, or
	// that of the entry's format if it is higher. The same restriction applies as for origin.
	version int
	journal mvcc.Journal
	memory  footprint
	// discarded makes the machine roll the transaction back, even though the command's result is
	// not an error.
	discarded bool

	opened []openTable
	inline [3]openTable // initial storage of opened
}

type openTable struct {
	spec *tableSpec
	txn  tableTxn
}

// begin starts a transaction for the given index and time. The state's time never decreases, even
// if a new leader's clock is behind. A read-only transaction may pass nil for rows.
func (v *View) begin(rows *rowEncoder, index uint64, at int64) *Txn {
	tx := &Txn{base: v, index: index, at: max(at, v.At)}
	tx.opened, tx.journal.Meter = tx.inline[:0], (*meter)(tx)
	if rows != nil {
		tx.journal.Encode = rows.journaled
	}
	return tx
}

// open returns the transaction on a table, starting it if necessary.
func (tx *Txn) open(t *tableSpec) tableTxn {
	for _, o := range tx.opened {
		if o.spec == t {
			return o.txn
		}
	}
	x := t.begin(tx)
	tx.opened = append(tx.opened, openTable{t, x})
	return x
}

// commit returns the next view. Watchers are not woken until notify.
func (tx *Txn) commit() *View {
	next := *tx.base
	next.Index, next.At, next.sum = tx.index, tx.at, tx.sum()
	next.memory.add(&tx.memory)
	for _, o := range tx.opened {
		o.spec.commit(o.txn, &next)
		next.partlyRetained = next.partlyRetained || o.spec.clear != nil
	}
	if next.facts != tx.base.facts {
		next.restored = restoredAt(next.facts)
	}
	return &next
}

// sum returns the state hash including the transaction's changes.
func (tx *Txn) sum() mvcc.Hash { return tx.base.sum.Add(tx.journal.Delta()) }

// retainedChanges returns the changes that belong in the history.
func (tx *Txn) retainedChanges() []mvcc.Change {
	if slices.ContainsFunc(tx.opened, func(o openTable) bool { return o.spec.clear != nil }) {
		return nil
	}
	return tx.journal.Changes()
}

// canAdvance reports whether another log entry can share the transaction.
func (tx *Txn) canAdvance() bool {
	return !slices.ContainsFunc(tx.opened, func(o openTable) bool { return o.spec.advance == nil })
}

// advance assigns subsequent changes to another log entry. The caller must have checked
// [Txn.canAdvance].
func (tx *Txn) advance(index uint64, at int64) {
	tx.index, tx.at = index, max(at, tx.at)
	for _, o := range tx.opened {
		o.spec.advance(o.txn, tx.index, tx.at)
	}
}

// notify wakes the watchers of changed rows.
func (tx *Txn) notify() {
	for _, o := range tx.opened {
		o.txn.Notify()
	}
}

// load inserts a row from a snapshot or the history. If after is nil, it deletes before.
func (tx *Txn) load(before, after any) {
	row := cmp.Or(after, before)
	if !tx.open(rowSpecOf(row).table).Load(before, after) {
		panic(fmt.Sprintf("state: row type %T is declared for a table that does not load it", row))
	}
}
