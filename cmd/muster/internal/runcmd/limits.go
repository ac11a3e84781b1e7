package runcmd

import "time"

const (
	// heartbeatPeriod is the period in which a node sends two heartbeats. After heartbeatTimeout without one, the
	// node is considered lost.
	heartbeatPeriod  = 10 * time.Second
	heartbeatTimeout = 20 * time.Second
	// execRetry is the delay after a failed read of the job's output.
	execRetry = time.Second
	// exitBrokenPipe is the exit code that shells report for SIGPIPE.
	exitBrokenPipe = 141
	// maxExecLine is the maximum length of an output line in bytes. Longer lines are split.
	maxExecLine = 64 << 10
)
