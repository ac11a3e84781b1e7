package datadir

import "time"

const (
	// maxKeyring is the size limit, in bytes, of Consul's keyring file. It fits 20,000 keys.
	maxKeyring = 1 << 20
	// lockTimeout is how long to wait for another agent to release the data directory, as
	// it does when it stops.
	lockTimeout = 2 * time.Second
	// lockRetry is the pause between two tries for the lock.
	lockRetry = 50 * time.Millisecond
	// seenInterval is how often a server records that it is here, and seenRetry the pause
	// after that failed.
	seenInterval = time.Hour
	seenRetry    = time.Minute
)

// The lock file records maxRestarts starts after crashes, which fit into maxStartBytes.
const (
	maxRestarts   = 16
	maxStartBytes = 1024
)

// maxRemovalsBytes exceeds the size of the 5,000 removals of 1 KiB that a server remembers at most.
const maxRemovalsBytes = 32 << 20
