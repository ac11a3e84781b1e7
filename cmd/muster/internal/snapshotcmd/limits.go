package snapshotcmd

import (
	"time"

	"github.com/muster-sd/muster/agent/state"
)

const (
	// maxArchive is the largest archive of a snapshot in bytes that is saved or
	// sent: agents take no larger one back.
	maxArchive = state.MaxArchiveSize
	// restoreTimeout limits the upload and restore of a snapshot.
	restoreTimeout = time.Hour
	// maxSnapshotConfig is the maximum size of the snapshot agent's configuration file in bytes.
	maxSnapshotConfig = 1 << 20
	// retryPause is the snapshot agent's initial backoff. It doubles up to maxRetryPause or the
	// interval.
	retryPause    = 10 * time.Second
	maxRetryPause = 10 * time.Minute
	// stalePartial is the age at which an incomplete file is considered abandoned. No save takes this
	// long.
	stalePartial = 24 * time.Hour
	// maxLastContact is the time since the last leader contact above which a snapshot causes a warning.
	maxLastContact = 10 * time.Second
	// selfTimeout limits the optional lookup of the agent's cluster ID.
	selfTimeout = 5 * time.Second
)

// maxReportBytes limits the response to a restore.
const maxReportBytes = 1 << 20
