package consensus

import (
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

// Replay rebuilds the state in fsm, which must be empty. It restores the newest snapshot, and then
// applies the log's commands up to the index through. This server must already have applied that
// index.
func (n *Node) Replay(fsm raft.FSM, through uint64) error {
	always := func() error { return nil }
	next, err := n.replaySnapshot(fsm, always)
	if err != nil {
		return err
	}
	// If this server has replaced its state with a copy of the leader's, its applied index can be
	// ahead of its commit index. The log entries in between may never be committed, so they must
	// not be replayed.
	if committed := n.raft.CommitIndex(); next <= through && through > committed {
		return fmt.Errorf("the log is needed up to entry %d, but is committed only up to %d", through, committed)
	}
	return n.replayLog(fsm, next, through, always)
}

// ReplayAll is like [Node.Replay], but applies the whole log, whose last entries may never be
// committed. It calls proceed before each step, and stops as soon as proceed returns an error.
func (n *Node) ReplayAll(fsm raft.FSM, proceed func() error) error {
	next, err := n.replaySnapshot(fsm, proceed)
	if err != nil {
		return err
	}
	return n.replayLog(fsm, next, n.raft.LastIndex(), proceed)
}

// replaySnapshot loads the newest snapshot, if there is one, and returns the index of the next entry.
func (n *Node) replaySnapshot(fsm raft.FSM, proceed func() error) (next uint64, err error) {
	snapshots, err := n.stores.disk.Snapshots.List()
	if err != nil || len(snapshots) == 0 {
		return 1, err
	}
	meta, data, err := n.stores.disk.Snapshots.Open(snapshots[0].ID)
	if err != nil {
		return 0, err
	}
	defer data.Close()
	if err := fsm.Restore(stoppableReader{data, proceed}); err != nil {
		return 0, fmt.Errorf("cannot load snapshot %s: %w", meta.ID, err)
	}
	return meta.Index + 1, nil
}

func (n *Node) replayLog(fsm raft.FSM, next, through uint64, proceed func() error) error {
	for ; next <= through; next++ {
		if err := proceed(); err != nil {
			return err
		}
		entry := new(raft.Log)
		if err := n.stores.entries.GetLog(next, entry); err != nil {
			return fmt.Errorf("cannot read log entry %d: %w", next, err)
		}
		if entry.Type == raft.LogCommand {
			fsm.Apply(entry)
		}
	}
	return nil
}

// stoppableReader is a reader that calls proceed before each read, and fails if proceed returns an
// error.
type stoppableReader struct {
	io.ReadCloser
	proceed func() error
}

func (r stoppableReader) Read(p []byte) (int, error) {
	if err := r.proceed(); err != nil {
		return 0, err
	}
	return r.ReadCloser.Read(p)
}
