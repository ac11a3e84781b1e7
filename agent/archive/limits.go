package archive

import (
	"time"

	"github.com/muster-sd/muster/agent/state"
)

const (
	// leaderGrace is how long a deposed leader may still report the result of a restore.
	leaderGrace = 2 * time.Second
	// maxUploads limits concurrent uploads to the leader, and maxUploadBytes their total
	// size. An upload is discarded after being idle for uploadIdleTimeout.
	maxUploads        = 4
	maxUploadBytes    = state.MaxArchiveSize
	uploadIdleTimeout = time.Minute
	// maxDrainBytes limits how much of a rejected snapshot is read and discarded, so
	// that a client that is still sending receives the error.
	maxDrainBytes = 1 << 30
	// restoreTimeout is the timeout for restoring an uploaded snapshot, and restoreTries
	// the number of attempts if leadership changes before the restore starts.
	restoreTimeout = time.Hour
	restoreTries   = 3
	// saveBufferBytes is the size of the pieces in which a snapshot file is sent.
	saveBufferBytes = 64 << 10
	// maxReportedTokens limits the undone and the revived tokens that the report of a restore lists,
	// and maxDescriptionBytes the description of each.
	maxReportedTokens   = 100
	maxDescriptionBytes = 256
	// partBytes is the size of the log entries that carry a restored state.
	partBytes = 1 << 20
	// largeStateBytes is the size of a state whose memory is returned before it is loaded again.
	largeStateBytes = 16 << 20
	// abandonedInterval is how often the leader looks for the parts of an interrupted restore.
	abandonedInterval = 5 * time.Second
	// restoreRoom is how many log entries may be written while each restoreRoomBytes
	// of state are prepared for Raft. The restored state's index must exceed them all.
	restoreRoom      = 1 << 16
	restoreRoomBytes = 16 << 20
)

// keptSaves is the number of snapshots whose time is remembered. It suffices to recognize a schedule.
const keptSaves = 4
