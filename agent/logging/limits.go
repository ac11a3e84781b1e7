package logging

import "time"

const (
	// rotateRetry is the delay before a failed rotation is tried again.
	rotateRetry = time.Minute
	// maxQueuedLines is the maximum number of lines queued for syslog, or for a log file that is a
	// pipe or a device. Further lines are dropped, so that a stalled reader cannot block the agent.
	maxQueuedLines = 1024
	// drainLimit is how long closing a log waits for its queued lines to be written.
	drainLimit = time.Second
	// readerRetry is the pause between attempts to find a reader of a named pipe.
	readerRetry = 100 * time.Millisecond
	// atomicBytes is PIPE_BUF on Linux: the largest write to a pipe that is never interleaved with
	// other writes.
	atomicBytes = 4096
	// maxFollowers is how many clients may monitor the log at once.
	maxFollowers = 64
	// maxFollowerLines is the maximum number of lines queued for one client that monitors the log.
	// Further lines are dropped.
	maxFollowerLines = 512
)
