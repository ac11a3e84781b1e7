package snapshotcmd

import (
	"time"

	"github.com/muster-sd/muster/agent/state"
)

const (
	// maxArchive is the largest archive of a snapshot in bytes that is saved or
	// sent: agents take no larger one back.
	maxArchive = state.MaxArchiveSize
	// restoreTimeout is how long it may take to send an archive and to have the
	// state replaced by it.
	restoreTimeout = time.Hour
	// maxSnapshotConfig is the most bytes of a configuration file of the snapshot
	// agent.
	maxSnapshotConfig = 1 << 20
	// retryPause is how long the snapshot agent waits after a first failure; the
	// pause doubles with each further one, up to maxRetryPause or the interval.
	retryPause    = 10 * time.Second
	maxRetryPause = 10 * time.Minute
	// stalePartial is how old a file must be that was not written to its end,
	// before the snapshot agent takes it for its own litter: no save takes so long.
	stalePartial = 24 * time.Hour
	// oldContact is how long ago a server may have heard from the leader before a
	// snapshot of its state comes with a warning.
	oldContact = 10 * time.Second
	// selfTimeout is how long the agent may take to say which cluster it belongs to,
	// where that is told beside something else.
	selfTimeout = 5 * time.Second
)
