package logging

import "time"

const (
	// rotateRetry is the delay before a failed rotation is tried again.
	rotateRetry = time.Minute
	// maxWait is how far a destination may be behind before callers stop waiting for it. It is far
	// below the election timeout, because Raft logs during an election.
	maxWait = 50 * time.Millisecond
	// lineAllowance is how long a destination may take for each line, on average, and still be waited
	// for. A file or a pipe takes a tenth of that time. A pause in the log makes up for 1/pauseShare of
	// its length in slower writes, so callers spend about that share of their time on a slow destination.
	lineAllowance = 200 * time.Microsecond
	pauseShare    = 20
	// lastLines is how many of the newest lines are never dropped, so that a log shows how its agent
	// stopped.
	lastLines = 10
	// stalledAfter is how far a destination must be behind to be reported as stalled.
	stalledAfter = 5 * time.Second
	// maxQueuedBytes limits the memory for the lines that one destination has not accepted yet. It
	// holds 100,000 lines of average length, so that a reader may pause during such a burst. Each
	// line counts as its length plus lineOverhead.
	maxQueuedBytes = 16 << 20
	lineOverhead   = 24
	// drainLimit is how long closing a log waits for its queued lines to be written. It then waits
	// as long again for only the last lines, and the count of the others.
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
