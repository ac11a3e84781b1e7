package quorum

import "time"

const (
	// DefaultTimeout covers the reboot of a server, and the time that it needs to catch up.
	DefaultTimeout = 5 * time.Minute
	// settleTime exceeds the age of the leader's report, which it collects every 2 s, for up to 1 s.
	settleTime = 4 * time.Second
	// pollInterval is the pause between two attempts.
	pollInterval = 500 * time.Millisecond
	// attemptTimeout limits one attempt, so that a dead connection does not use up the wait.
	attemptTimeout = 20 * time.Second
)
