package consensus

import (
	"time"

	"github.com/hashicorp/raft"
)

// LastAppended returns the time at which a leader appended the last entry of the log, or the zero
// time if the log is empty.
func (n *Node) LastAppended() time.Time { return n.stores.appendedAt(n.raft.LastIndex()) }

// OpenedAppended returns what [Node.LastAppended] was when the node was opened. Entries that a
// leader has appended or replaced since then do not change the result.
func (n *Node) OpenedAppended() time.Time { return n.openedAppended }

// appendedAt returns the time at which a leader appended the entry at index, or the zero time if
// the log does not have that entry.
func (s *stores) appendedAt(index uint64) time.Time {
	var entry raft.Log
	if s.entries.GetLog(index, &entry) != nil {
		return time.Time{}
	}
	return entry.AppendedAt
}
