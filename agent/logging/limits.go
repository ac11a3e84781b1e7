package logging

import "time"

const (
	// rotateRetry is the pause after a log file could not be rotated.
	rotateRetry = time.Minute
	// maxQueuedLines is how many lines wait for the system's log, or for a log file
	// that is a pipe or a device. Further ones are dropped: a reader that hangs must
	// not hold up the agent.
	maxQueuedLines = 1024
	// drainLimit is how long the end of the agent waits for those lines to be written.
	drainLimit = time.Second
	// readerRetry is the pause between attempts to find a reader of a named pipe.
	readerRetry = 100 * time.Millisecond
	// atomicBytes is the largest write that Linux does not mix with other writes to a pipe.
	atomicBytes = 4096
	// maxFollowers is how many clients may monitor the log at once.
	maxFollowers = 64
	// maxFollowerLines is how many lines wait for a client that monitors the log.
	// Further ones are dropped.
	maxFollowerLines = 512
)
