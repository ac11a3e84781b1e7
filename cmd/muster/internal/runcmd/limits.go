package runcmd

import "time"

const (
	// heartbeatPeriod is the period in which a node sends two heartbeats. After heartbeatTimeout without one, the
	// node is considered lost.
	heartbeatPeriod  = 10 * time.Second
	heartbeatTimeout = 20 * time.Second
	// execRetry is the delay after a failed read of the job's output.
	execRetry = time.Second
	// lockDelayRetry is the interval between attempts to acquire a key during its lock delay.
	lockDelayRetry = time.Second
	// sessionQueryWait is the longest wait of a blocking query for a lock. The agent's default of
	// five minutes would exceed sessionRequestTimeout.
	sessionQueryWait = time.Minute
	// sessionRequestTimeout is the minimum timeout of the requests that follow the creation of a
	// session. It allows for sessionQueryWait, the agent's jitter and an election.
	sessionRequestTimeout = 90 * time.Second
	// exitBrokenPipe is the exit code that shells report for SIGPIPE.
	exitBrokenPipe = 141
	// maxExecLine is the maximum length of an output line in bytes. Longer lines are split.
	maxExecLine = 64 << 10
)
