package consensus

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// Replay gives an empty state machine the newest stored snapshot, and then the commands of the log up
// to an index that this server has applied.
func (n *Node) Replay(fsm raft.FSM, through uint64) error {
	snapshots, err := n.stores.disk.Snapshots.List()
	if err != nil {
		return err
	}
	next := uint64(1)
	if len(snapshots) > 0 {
		meta, data, err := n.stores.disk.Snapshots.Open(snapshots[0].ID)
		if err != nil {
			return err
		}
		defer data.Close()
		if err := fsm.Restore(data); err != nil {
			return fmt.Errorf("cannot load snapshot %s: %w", meta.ID, err)
		}
		next = meta.Index + 1
	}
	// A state that was adopted from the leader can be ahead of the entries that are known to be right.
	if committed := n.raft.CommitIndex(); next <= through && through > committed {
		return fmt.Errorf("the log is needed up to entry %d, but is committed only up to %d", through, committed)
	}
	for ; next <= through; next++ {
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
