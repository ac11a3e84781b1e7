package remoteexec

import "time"

const (
	// maxRunning is how many jobs run at once. Further ones are refused.
	maxRunning = 16
	// maxWaiting is the maximum number of announced jobs that wait to be read. Further
	// announcements are dropped.
	maxWaiting = 64
	// MaxOutput is the maximum number of bytes of a job's output that one node reports. The rest is
	// discarded. The limit exists because all servers keep the output in memory until the requester
	// has read it.
	MaxOutput = 1 << 20
	// maxPiece is the maximum size of an output chunk, which is stored in one KV key.
	maxPiece = 32 << 10
	// outputPause is how long output is buffered before it is written to the KV store.
	outputPause = 500 * time.Millisecond
	// minHeartbeat and maxHeartbeat are the minimum and maximum interval between the heartbeats of
	// a job that produces no output.
	minHeartbeat = time.Second
	maxHeartbeat = 30 * time.Second
	// grace is how long a job's process may keep running after it was asked to terminate.
	grace = 5 * time.Second
	// cancelWait is the wait time of the blocking query that watches for a job's cancellation.
	cancelWait = 5 * time.Minute
	// retryDelay is the delay before a failed KV request is retried. unconfirmedLimit is how long a
	// job may keep running while no server confirms that it is still active.
	retryDelay       = time.Second
	unconfirmedLimit = time.Minute
	// maxInterpreter is the maximum length of a script's #! line, as in Linux.
	maxInterpreter = 256
	// reportTimeout is how long the agent keeps trying to report the result of a job.
	reportTimeout = 30 * time.Second
	// stopLimit replaces reportTimeout while the agent is shutting down.
	stopLimit = 2 * time.Second
)

// Exit codes of jobs that did not run to their end.
const (
	exitCannotRun = 126 // the shell's code for a command that cannot run
	exitStopped   = -1  // as for a process that was killed by a signal
)
