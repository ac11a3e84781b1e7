package clustercmd

import "time"

const (
	// minDebugDuration and minDebugInterval keep a capture from adding load to a struggling agent.
	minDebugDuration = 10 * time.Second
	minDebugInterval = 5 * time.Second
	// traceTime is the duration of the execution trace, which grows quickly.
	traceTime = 5 * time.Second
	// maxDebugFile is the maximum size of one captured response in bytes.
	maxDebugFile = 1 << 30
	// maxNodeID is the maximum size of a node-id file in bytes.
	maxNodeID = 4 << 10
	// healthTimeout is the default timeout of the health command.
	healthTimeout = 5 * time.Second
	// leaderTimeout limits the leader lookup of the health command without -leader.
	leaderTimeout = time.Second
	// warningTimeout limits the lookups for a warning, which must not hold up the change itself.
	warningTimeout = 2 * time.Second
)
