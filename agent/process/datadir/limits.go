package datadir

import "time"

const (
	// maxKeyring is the size limit, in bytes, of Consul's keyring file. It fits 20,000 keys.
	maxKeyring = 1 << 20
	// lockTimeout is how long to wait for the lock of the data directory, which an agent that is
	// still stopping may hold.
	lockTimeout = 2 * time.Second
	// lockRetry is the pause between attempts to take the lock.
	lockRetry = 50 * time.Millisecond
	// seenInterval is how often a running server updates its last-seen time. seenRetry is the pause
	// after a failed update.
	seenInterval = time.Hour
	seenRetry    = time.Minute
)

// The lock file records the last maxRestarts starts that followed a crash. maxStartBytes is the
// size limit of that record.
const (
	maxRestarts   = 16
	maxStartBytes = 1024
)

// maxRemovalsBytes is the size limit of removalsFile. A server remembers at most 5,000 removed
// services and tags, of up to 1 KiB each, which is well below this limit.
const maxRemovalsBytes = 32 << 20
