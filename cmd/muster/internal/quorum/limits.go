package quorum

import "time"

const (
	// DefaultTimeout is the default limit on waiting until a server can stop. It is long enough for
	// another server to reboot and catch up with the leader.
	DefaultTimeout = 5 * time.Minute
	// settleTime is how long the servers must be reported as healthy before one of them may stop.
	// It exceeds the maximum age of the leader's health report: the leader collects a report every
	// 2 seconds, and that takes up to 1 second.
	settleTime = 4 * time.Second
	// pollInterval is the pause between two checks of the servers' health.
	pollInterval = 500 * time.Millisecond
	// attemptTimeout is the timeout of one attempt of [Await], so that a dead connection does not
	// use up the whole wait.
	attemptTimeout = 20 * time.Second
)
