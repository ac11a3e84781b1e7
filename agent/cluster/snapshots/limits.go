package snapshots

import (
	"time"

	"github.com/muster-sd/muster/agent/state"
)

const (
	// leaderGrace is how long a server still waits for the result of a restore after the leader
	// that performs it has lost its leadership.
	leaderGrace = 2 * time.Second
	// maxUploads limits concurrent uploads to the leader, and maxUploadBytes their total
	// size. An upload is discarded after being idle for uploadIdleTimeout.
	maxUploads        = 4
	maxUploadBytes    = state.MaxSnapshotFileSize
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
	// maxReported limits each list in a restore's report. maxDescriptionBytes
	// limits the description of each token.
	maxReported         = 100
	maxDescriptionBytes = 256
	// partBytes is the size of the log entries that carry a restored state.
	partBytes = 1 << 20
	// largeStateBytes is the state size from which a restore calls debug.FreeOSMemory. A restore
	// loads the state twice, and returns the first copy's memory before it loads the second.
	largeStateBytes = 16 << 20
	// abandonedInterval is how often the leader checks whether the state still holds parts of a
	// snapshot whose restore was interrupted.
	abandonedInterval = 5 * time.Second
)

// keptSaves is how many of the latest snapshot saves have their time recorded. That is enough for
// "muster doctor" to recognize a backup schedule.
const keptSaves = 4
