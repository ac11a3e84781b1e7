package consensus

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// ReadIndex returns the index that a server must have applied for a read to include every write
// that was committed before this call. It works only on the leader, after the first barrier of its
// term.
//
// If verify is true, ReadIndex confirms the leadership with a quorum, as [Node.Verify] does.
// Otherwise it relies on the lease, and contacts a quorum only if the lease has expired. The errors
// are those of Verify.
func (n *Node) ReadIndex(ctx context.Context, verify bool) (uint64, error) {
	if n.isStopping() {
		return 0, ErrStopped
	}
	// If this server is the leader, its index already covers every write that was acknowledged
	// before this call. The index is therefore read first, and the leadership is checked
	// afterwards.
	index := n.visibleIndex()
	if !verify && n.Leading() {
		return index, nil
	}
	if err := n.Verify(ctx); err != nil {
		return 0, err
	}
	return index, nil
}

// WaitCommitted waits until the state machine has applied all entries that were committed when it
// was called. A leader must call it before it serves a read from its own state, because a follower
// may apply an entry and show it to a client before the leader applies it. The errors are those of
// [Node.WaitApplied].
func (n *Node) WaitCommitted(ctx context.Context) error {
	return n.WaitApplied(ctx, n.visibleIndex())
}

// visibleIndex returns the highest index whose effects a client may have seen. That is usually the
// commit index. The applied index can be higher, because Raft does not advance its commit index when
// it loads a snapshot.
func (n *Node) visibleIndex() uint64 { return max(n.raft.CommitIndex(), n.applied.index.Load()) }

// WaitApplied waits until the state machine has applied all entries up to index. It returns
// ErrNotApplied if ctx is done first, and ErrStopped if the node stops.
//
// Raft's own AppliedIndex would not do, because it includes entries that are only queued for the
// state machine. WaitApplied also waits until index is known to be committed, so that it never
// allows a read of uncommitted data.
func (n *Node) WaitApplied(ctx context.Context, index uint64) error {
	return n.WaitTarget(ctx, func() uint64 { return index })
}

// WaitTarget is like [Node.WaitApplied], but calls index again before each check, so the target can
// change while it waits.
func (n *Node) WaitTarget(ctx context.Context, index func() uint64) error {
	if n.hasApplied(index()) {
		return nil
	}
	if ctx.Err() != nil {
		return notApplied(ctx, index())
	}
	// Raft does not pass some entries to the state machine, such as a new leader's no-op entry.
	// Those entries cause no notification, so poll as well.
	again := time.NewTicker(appliedPollInterval)
	defer again.Stop()
	for {
		changed := n.applied.changes()
		if n.hasApplied(index()) {
			return nil
		}
		select {
		case <-changed:
		case <-again.C:
		case <-ctx.Done():
			return notApplied(ctx, index())
		case <-n.stopping:
			return ErrStopped
		}
	}
}

func notApplied(ctx context.Context, index uint64) error {
	return fmt.Errorf("%w: entry %d has not been applied on this server: %w", ErrNotApplied, index, context.Cause(ctx))
}

// hasApplied reports whether the state machine has applied all entries up to index. Raft passes
// only commands and configurations to the state machine. If the applied index is below index,
// hasApplied therefore reads the entries in between, and returns true if none of them has one of
// those types.
func (n *Node) hasApplied(index uint64) bool {
	if n.raft.CommitIndex() < index {
		// The entry at index is not known to be committed. A restored snapshot may already contain
		// it, but only a leader can confirm that the snapshot is committed.
		return false
	}
	done := n.applied.index.Load()
	if done >= index {
		return true
	}
	if n.raft.AppliedIndex() < index { // Raft has not even queued the entry for the state machine
		return false
	}
	for at := done + 1; at <= index; at++ {
		var entry raft.Log
		if err := n.stores.log.GetLog(at, &entry); err != nil {
			return n.applied.index.Load() >= index
		}
		if entry.Type == raft.LogCommand || entry.Type == raft.LogConfiguration {
			return n.applied.index.Load() >= index
		}
	}
	n.applied.reach(index)
	return true
}
