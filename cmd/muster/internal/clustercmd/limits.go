package clustercmd

import "time"

const (
	// minDebugDuration and minDebugInterval are the least that the debug command takes: an agent
	// in trouble shall not get more of it by being looked at.
	minDebugDuration = 10 * time.Second
	minDebugInterval = 5 * time.Second
	// traceTime is how long the debug command has the runtime write down what it does, which is
	// a lot.
	traceTime = 5 * time.Second
	// maxDebugFile is the most bytes of one file of the debug command.
	maxDebugFile = 1 << 30
	// maxNodeID is the most bytes of a file that holds a node ID: a UUID is a line.
	maxNodeID = 4 << 10
	// healthTimeout is how long the health command waits, unless told.
	healthTimeout = 5 * time.Second
	// leaderTimeout is how long the health command waits to learn who leads where it
	// does not need to know.
	leaderTimeout = time.Second
)
