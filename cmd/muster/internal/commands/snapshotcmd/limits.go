package snapshotcmd

import (
	"time"

	"github.com/muster-sd/muster/agent/state"
)

const (
	// maxArchive is the maximum size in bytes of a snapshot file that is saved or uploaded. Agents
	// refuse to restore a larger file.
	maxArchive = state.MaxSnapshotFileSize
	// restoreTimeout limits the upload and restore of a snapshot.
	restoreTimeout = time.Hour
	// maxSnapshotConfig is the maximum size of the snapshot agent's configuration file in bytes.
	maxSnapshotConfig = 1 << 20
	// retryPause is the snapshot agent's delay after a first failure. The delay doubles with each
	// failure, up to maxRetryPause or the snapshot interval, whichever is shorter.
	retryPause    = 10 * time.Second
	maxRetryPause = 10 * time.Minute
	// stalePartial is the age at which an incomplete file is considered abandoned. No save takes this
	// long.
	stalePartial = 24 * time.Hour
	// maxLastContact is how long the responding server may have been out of contact with the leader
	// before the command warns that the snapshot is stale.
	maxLastContact = 10 * time.Second
	// selfTimeout limits the optional lookup of the agent's cluster ID.
	selfTimeout = 5 * time.Second
)

// maxReportBytes limits the response to a restore.
const maxReportBytes = 1 << 20
