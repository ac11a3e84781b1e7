package state

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// Apply applies one log entry and returns its [Result].
func (m *Machine) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies log entries in order, and returns a [Result] for each. It publishes the new
// view and wakes watchers once per batch. It skips entries that are already included in a state
// from [Machine.Adopt].
//
// The machine halts at an entry that it cannot decode, because continuing would make its state
// diverge from the other servers; see [Machine.OnHalt].
func (m *Machine) ApplyBatch(logs []*raft.Log) []any {
	results, done := m.applyBatch(logs)
	var retired int64
	for _, tx := range done {
		tx.notify()
		retired += tx.memory.retired
	}
	if m.Retired != nil {
		m.Retired(retired)
	}
	return results
}

// applyBatch applies log entries. It returns their results, and the committed transactions whose
// watchers the caller must wake.
func (m *Machine) applyBatch(logs []*raft.Log) (results []any, done []*Txn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	results = make([]any, len(logs))
	b := batch{machine: m, view: m.view.Load()}
	for i, l := range logs {
		e, cmd, err := m.decode(l)
		if m.Halted() {
			for rest := i; rest < len(logs); rest++ {
				results[rest] = Result{Err: errHalted}
			}
			logs = logs[:i]
			break
		}
		m.hashes.begin(l.Index)
		m.applied = max(m.applied, l.Index)
		if l.Type != raft.LogCommand {
			results[i] = Result{OK: true}
			continue
		}
		if errors.Is(err, errSkip) {
			results[i] = Result{}
			continue
		}
		if l.Index <= b.view.LogIndex(b.view.Index) {
			results[i] = Result{Err: &mvcc.Error{Code: mvcc.Timeout, Text: fmt.Sprintf(
				"log entry %d is included in the state received from the leader at index %d; its result is unknown", l.Index, b.view.Index)}}
			continue
		}
		if check, ok := cmd.(*CheckHash); ok {
			results[i] = Result{OK: true, Index: l.Index + b.view.basis().Offset}
			m.check(check, l.Index)
			continue
		}
		if _, ok := cmd.(*RecordProtocol); (ok || formatVersion(l.Data) > 0) && b.view.Protocol() < tagVersion {
			m.recent.reset(l.Index) // earlier entries may lack their write tags
		}
		m.spill(cmd)
		results[i] = b.apply(l, e, cmd)
	}
	b.close()
	m.noteCluster(b.view)
	m.view.Store(b.view)
	m.publishZnodes(&b)
	m.recent.add(logs, results)
	return results, b.done
}

// errHalted is the result of every log entry that a halted machine receives. The outcome is unknown
// to the client, because the other servers still apply the entry.
var errHalted = &mvcc.Error{Code: mvcc.Timeout, Text: "this server has stopped applying its log, so the result is unknown"}

// decode returns the header and the command of a log entry. The command is nil for Raft's internal
// entries. Any decoding error other than errSkip halts the machine.
func (m *Machine) decode(l *raft.Log) (e Envelope, cmd any, err error) {
	if l.Type != raft.LogCommand || m.Halted() {
		return e, nil, nil
	}
	if e, cmd, err = m.body.entry(l.Data); err != nil && !errors.Is(err, errSkip) {
		err = fmt.Errorf("cannot apply log entry %d: %w", l.Index, err)
		if m.OnHalt == nil {
			panic("state: " + err.Error())
		}
		m.halted.Store(true)
		m.OnHalt(err)
	}
	return e, cmd, err
}

// Halted reports whether the machine has encountered a log entry that it cannot decode. A halted
// machine applies no further entries. It takes no snapshots either, and its server starts no leader
// tasks and shuts down.
func (m *Machine) Halted() bool { return m.halted.Load() }

// batch tracks progress through a batch of entries.
type batch struct {
	machine *Machine
	view    *View
	// open is the uncommitted transaction that several entries share during log replay, or nil.
	// shared lists the entries that have been applied to it.
	open   *Txn
	shared []*raft.Log
	// done lists the committed transactions whose watchers have yet to be woken. If a command in
	// this batch has replaced the whole state, as a restore does, earlierEpochs is how many of
	// those transactions came before that command.
	done          []*Txn
	earlierEpochs int
}

// apply applies the command of a log entry.
func (b *batch) apply(l *raft.Log, e Envelope, cmd any) Result {
	m := b.machine
	if m.Metrics != nil {
		defer m.Metrics.Applied(cmd, time.Now())
	}
	spec := schema.commands.byKind[e.Kind]
	format := formatVersion(l.Data)
	if version := int64(max(spec.need.Version, format)); version > m.logVersion.Load() {
		m.logVersion.Store(version)
	}
	// An entry that raises the state's protocol version must not share a transaction with later
	// entries. They read the version from the view on which their transaction is based, and would
	// miss the change.
	raisesProtocol := format > 0 && format > b.view.Protocol()
	shared := l.Index <= m.shareThrough && spec.sharesTxn && !raisesProtocol
	if b.open != nil && !(shared && b.open.canAdvance()) {
		b.close()
	}
	if next, err := b.view.nextEpoch(l.Index, e.At, cmd); next != nil || err != nil {
		return b.replace(l.Index, cmd, next, err)
	}
	index := l.Index + b.view.basis().Offset
	tx := b.open
	if tx == nil {
		tx = b.view.begin(m.rows, index, e.At)
	}
	lastIndex, lastAt, lastSum := tx.index, tx.at, tx.sum()
	tx.advance(index, e.At)
	tx.origin = e.Origin
	if !spec.sharesTxn {
		tx.version = max(format, b.view.Protocol())
	}
	result := spec.execute(tx, cmd)
	result.Index = index
	if result.Refused() || tx.discarded {
		tx.index, tx.at = lastIndex, lastAt
		if tx == b.open && tx.sum() != lastSum {
			b.rebuild()
		}
		return result
	}
	if raisesProtocol {
		tx.recordProtocol(format)
	}
	if tx.version >= TokenRecordsVersion {
		tx.recordDeletions()
	}
	m.hashes.add(l.Index, tx.sum())
	if shared {
		tx.journal.Forget()
		b.open, b.shared = tx, append(b.shared, l)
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

// rebuild undoes the changes that a refused command made to the shared transaction. It starts a new
// transaction, and applies the entries that had succeeded again.
func (b *batch) rebuild() {
	b.open = b.view.begin(b.machine.rows, b.view.Index, b.view.At)
	for _, l := range b.shared {
		e, cmd, _ := b.machine.body.entry(l.Data) // cannot fail: the entry was decoded before
		b.open.advance(l.Index+b.view.basis().Offset, e.At)
		schema.commands.byKind[e.Kind].execute(b.open, cmd)
		b.open.journal.Forget()
	}
}

// replace finishes a command that replaces the state as a whole, such as a [Restore]. It publishes
// next as the new state or, if err is not nil, returns the refusal.
func (b *batch) replace(logIndex uint64, cmd any, next *View, err error) Result {
	if err != nil {
		result := outcome(err)
		result.Index = logIndex + b.view.basis().Offset
		return result
	}
	b.machine.replace(next)
	if restore, ok := cmd.(*Restore); ok && restore.Upload != "" {
		b.machine.mismatch.Store(nil) // only an uploaded snapshot replaces diverged rows
	}
	b.machine.hashes.begin(logIndex)
	b.view, b.earlierEpochs = next, len(b.done)
	return Result{OK: true, Index: next.Index}
}

// close commits the shared transaction, if there is one. It also resets the history, because no
// views were recorded for the entries in that transaction.
func (b *batch) close() {
	if b.open == nil {
		return
	}
	b.view = b.open.commit()
	b.machine.history.reset(b.view)
	b.done = append(b.done, b.open)
	b.open, b.shared = nil, b.shared[:0]
}

// Expect tells the machine that the log is about to be replayed up to the index last. Entries that
// are too old to remain in the history can then share transactions, which shortens startup. No
// reader needs the states between those entries, and tree nodes are then copied once per batch. The
// state hash is still recorded for every entry.
func (m *Machine) Expect(last uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.shareThrough = last - min(last, MaxHistoryChanges)
}
