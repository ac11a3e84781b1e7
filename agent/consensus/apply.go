package consensus

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/consensus/internal/storage"
	"github.com/muster-sd/muster/agent/internal/attempt"
)

// Apply puts a command into the log and returns what the state machine made of
// it, once a quorum has it and it is applied here. Data must not be changed
// afterwards: Raft keeps it.
//
// Only the leader can apply. A command larger than MaxCommandBytes is
// ErrTooLarge, one that finds no place in flight within QueueTimeout is ErrBusy,
// and one for which the disk has too little space is ErrFull. If the answer does
// not come within ApplyTimeout, or ctx ends first, the error is ErrTimeout: the
// command may still take effect, as with every error that is ErrUncertain. An
// error of a disk that fails or hangs is also a [Fault].
//
// A command enters the log neither after its deadline nor behind one whose call
// starts after that deadline, or after this call has returned.
func (n *Node) Apply(ctx context.Context, data []byte) (any, error) {
	if len(data) > MaxCommandBytes {
		return nil, fmt.Errorf("%w: it has %d bytes, the limit is %d", ErrTooLarge, len(data), MaxCommandBytes)
	}
	if err := ctx.Err(); err != nil {
		return nil, context.Cause(ctx)
	}
	if n.isStopping() {
		return nil, ErrStopped
	}
	if n.raft.State() != raft.Leader || !n.stores.healthy() {
		return nil, n.withFault(ErrNotLeader)
	}
	if err := n.gate.enter(ctx, len(data), n.stopping); err != nil {
		return nil, err
	}
	a := attempt.Of(ctx)
	p, entry, term := newProposal(ctx, a), raft.Log{Data: data}, cmp.Or(a.Term, n.raft.CurrentTerm())
	if tag := a.Tag; tag != (attempt.Tag{}) {
		entry.Extensions = tag[:]
	}
	var response any
	err := n.await(ctx, ApplyTimeout, func() (err error) {
		defer n.gate.leave(len(data))
		response, err = n.propose(p, entry, term)
		return err
	})
	if err == attempt.ErrExpired && !a.Inherited() {
		return nil, context.DeadlineExceeded
	}
	if err != nil {
		n.proposals.abandon(p)
		return nil, n.withFault(err)
	}
	return response, nil
}

// propose passes an entry to Raft, unless the term has changed, and waits for its result.
func (n *Node) propose(p *proposal, entry raft.Log, term uint64) (any, error) {
	if err := n.stores.disk.Admit(len(entry.Data), n.gate.bytesInFlight()); err != nil {
		return nil, err
	}
	admitted := time.Now()
	if !n.proposals.admit(p) {
		return nil, attempt.ErrExpired
	}
	defer n.proposals.finish(p)
	if term != n.raft.CurrentTerm() {
		close(p.queued)
		return nil, ErrNotLeader
	}
	future := n.raft.ApplyLog(entry, max(QueueTimeout-time.Since(admitted), time.Millisecond))
	close(p.queued)
	err, known := translateError(future.Error())
	if !known { // the log store's
		if fault := n.Fault(); fault != nil {
			err = fault
		}
		err = fmt.Errorf("%w: %w", ErrStore, err)
	}
	if err != nil {
		return nil, err
	}
	return future.Response(), nil
}

// await runs a call into Raft in a goroutine of its own, because Raft's futures
// know neither contexts nor time limits. What call writes may be read only if
// await returns nil. A limit of zero is none. On a node that is stopping, call
// is not made.
func (n *Node) await(ctx context.Context, limit time.Duration, call func() error) error {
	done := make(chan error, 1)
	if !n.begin() {
		return ErrStopped
	}
	go func() {
		defer n.calls.Done()
		done <- call()
	}()
	var late <-chan time.Time
	if limit > 0 {
		timer := time.NewTimer(limit)
		defer timer.Stop()
		late = timer.C
	}
	select {
	case err := <-done:
		return err
	case <-late:
		return n.withFault(fmt.Errorf("%w (waited %v)", ErrTimeout, limit))
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrTimeout, context.Cause(ctx))
	case <-n.abandoned:
		select {
		case err := <-done: // it came at the same moment
			return err
		default:
			return fmt.Errorf("%w: %w", ErrStopped, ErrUncertain)
		}
	}
}

func (n *Node) halted() bool { return n.cfg.Halted != nil && n.cfg.Halted() }

// watchedFSM notes how far the state machine has come, and remembers why a
// restore failed, which Raft only logs.
type watchedFSM struct {
	raft.BatchingFSM
	applied    *applied
	before     func([]*raft.Log) // Faults.Apply
	growth     growthSignal
	restored   func()
	halted     func() bool
	restoreErr error
}

// ApplyBatch hands entries to the state machine.
func (f *watchedFSM) ApplyBatch(logs []*raft.Log) []any {
	if f.before != nil {
		f.before(logs)
	}
	results := f.BatchingFSM.ApplyBatch(logs)
	if len(logs) > 0 && !f.halted() {
		f.applied.index.Store(logs[len(logs)-1].Index)
		f.applied.wake()
	}
	f.growth.add(logs)
	return results
}

// Restore hands a snapshot to the state machine.
func (f *watchedFSM) Restore(source io.ReadCloser) error {
	f.restoreErr = f.BatchingFSM.Restore(source)
	if f.restoreErr != nil {
		return f.restoreErr
	}
	if index, ok := storage.SnapshotIndex(source); ok {
		f.restored()
		f.applied.index.Store(index)
		f.applied.wake()
	}
	return nil
}
