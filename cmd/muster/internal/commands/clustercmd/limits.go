package clustercmd

import "time"

const (
	// minDebugDuration and minDebugInterval are the lower limits of the -duration and -interval
	// flags of "muster debug". They keep a capture from adding much load to an agent that is
	// already struggling.
	minDebugDuration = 10 * time.Second
	minDebugInterval = 5 * time.Second
	// traceTime is the duration of the Go execution trace that "muster debug" captures. It is short
	// because traces grow quickly.
	traceTime = 5 * time.Second
	// maxDebugFile is the maximum size of one captured response in bytes.
	maxDebugFile = 1 << 30
	// maxNodeID is the maximum size of a node-id file in bytes.
	maxNodeID = 4 << 10
	// healthTimeout is the default timeout of the health command.
	healthTimeout = 5 * time.Second
	// leaderTimeout is how long "muster health" waits for the leader's address if -leader is not
	// set.
	leaderTimeout = time.Second
	// warningTimeout is the timeout for the lookups that decide whether to warn before a change,
	// such as a leave. They must not delay the change itself for long.
	warningTimeout = 2 * time.Second
)
