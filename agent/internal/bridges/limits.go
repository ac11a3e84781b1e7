package bridges

import "time"

const (
	// minPause is the shortest time between two passes of a bridge, so that a burst of changes
	// shares one scan. After a longer scan, the pause is as long as the scan, up to maxPause.
	minPause = 50 * time.Millisecond
	maxPause = 400 * time.Millisecond
	// retryInterval is the time between passes while a bridge is frozen or cannot write.
	retryInterval = 500 * time.Millisecond
	// resyncInterval is the time after which a pass repairs checks that a client has edited.
	resyncInterval = time.Minute

	// maxBatch is the number of instances per transaction. With the limits below, it stays
	// under 1 MiB.
	maxBatch = 128
	// maxText bounds a service name, host name or tag in bytes.
	maxText = 253
	// maxShownPath is the number of bytes of a path in a check's output or in the status.
	maxShownPath = 512
	// maxSkipped is the number of skipped entries that the status lists.
	maxSkipped = 100
)
