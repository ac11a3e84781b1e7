package state

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Apply applies one log entry and returns its [Result].
func (m *Machine) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies log entries in order and returns a [Result] for each. It publishes
// the new view and wakes watchers once per batch. It panics on an entry that it cannot
// decode, because continuing would diverge. Entries that an adopted view already
// includes are skipped.
func (m *Machine) ApplyBatch(logs []*raft.Log) []any {
	results, done, mismatch := m.applyBatch(logs)
	for _, tx := range done {
		tx.notify()
	}
	if mismatch != nil && m.OnMismatch != nil {
		m.OnMismatch(mismatch.Index, mismatch.Want, mismatch.Have)
	}
	return results
}

// applyBatch returns the results, the transactions to notify and any hash mismatch.
func (m *Machine) applyBatch(logs []*raft.Log) (results []any, done []*Txn, mismatch *Mismatch) {
	m.mu.Lock()
	defer m.mu.Unlock()
	results = make([]any, len(logs))
	b := batch{machine: m, view: m.view.Load()}
	for i, l := range logs {
		m.hashes.begin(l.Index)
		m.applied = max(m.applied, l.Index)
		if l.Type != raft.LogCommand {
			results[i] = Result{OK: true}
			continue
		}
		e, cmd, err := m.body.entry(l.Data)
		if errors.Is(err, errSkip) {
			results[i] = Result{}
			continue
		}
		if err != nil {
			panic(fmt.Sprintf("state: cannot apply log entry %d: %v", l.Index, err))
		}
		if l.Index <= b.view.Index {
			results[i] = Result{Err: &mvcc.Error{Code: mvcc.Timeout, Text: fmt.Sprintf(
				"log entry %d is included in the state received from the leader at index %d; its result is unknown", l.Index, b.view.Index)}}
			continue
		}
		if check, ok := cmd.(*CheckHash); ok {
			results[i] = Result{OK: true, Index: l.Index}
			if found := m.check(check, l.Index); found != nil {
				mismatch = found
			}
			continue
		}
		results[i] = b.apply(l.Index, e, cmd)
	}
	b.close()
	m.view.Store(b.view)
	m.publishZnodes(&b)
	return results, b.done, mismatch
}

// batch tracks progress through a batch of entries.
type batch struct {
	machine *Machine
	view    *View
	// open is the uncommitted transaction that replayed entries share, or nil.
	open *Txn
	// done are the transactions whose watchers are to be woken.
	done []*Txn
}

// apply applies the command of a log entry.
func (b *batch) apply(index uint64, e Envelope, cmd any) Result {
	m := b.machine
	if m.Measure != nil {
		defer m.Measure(cmd, time.Now())
	}
	spec := schema.commands.byKind[e.Kind]
	shared := index <= m.passed && spec.sharesTxn
	if b.open != nil && !(shared && b.open.canAdvance()) {
		b.close()
	}
	tx := b.open
	if tx == nil {
		tx = b.view.begin(m.rows, index, e.At)
	}
	lastIndex, lastAt := tx.index, tx.at
	tx.advance(index, e.At)
	result := spec.execute(tx, cmd)
	result.Index = index
	if result.Refused() || tx.discarded {
		tx.index, tx.at = lastIndex, lastAt
		return result
	}
	m.hashes.add(index, tx.sum())
	if shared {
		tx.journal.Forget()
		b.open = tx
		return result
	}
	b.view = tx.commit()
	if changes := tx.retainedChanges(); len(changes) > 0 {
		_, expired := cmd.(*kv.Expire)
		m.history.add(Record{View: b.view, Changes: changes, Origin: e.Origin, expired: expired}, &tx.journal)
	}
	if w, ok := cmd.(*kv.Write); ok && w.Purge && result.OK {
		m.history.purge(w.Op.Key, w.Op.Verb == kv.VerbDeleteTree)
	}
	b.done = append(b.done, tx)
	return result
}

// close commits the shared transaction and resets the history, which lacks its steps.
func (b *batch) close() {
	if b.open == nil {
		return
	}
	b.view = b.open.commit()
	b.machine.history.reset(b.view)
	b.done = append(b.done, b.open)
	b.open = nil
}

// Expect announces that the log will be replayed up to an index. Entries too old for the
// history then share transactions, which shortens startup.
func (m *Machine) Expect(last uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.passed = last - min(last, MaxHistoryChanges)
}
