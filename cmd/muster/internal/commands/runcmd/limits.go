package runcmd

import "time"

const (
	// heartbeatPeriod is the period in which a node that runs a "muster exec" job sends two
	// heartbeats. If the command hears nothing from a node for heartbeatTimeout, it considers the
	// node lost.
	heartbeatPeriod  = 10 * time.Second
	heartbeatTimeout = 20 * time.Second
	// execRetry is the delay after a failed read of the job's output.
	execRetry = time.Second
	// lockDelayRetry is the interval between attempts to acquire a key during its lock delay.
	lockDelayRetry = time.Second
	// sessionQueryWait is the longest wait of a blocking query for a lock. The agent's default of
	// five minutes would exceed sessionRequestTimeout. The wait must also be shorter than the
	// timeout of a reverse proxy in front of the agent, which is often 30 or 60 seconds.
	sessionQueryWait = 15 * time.Second
	// sessionRequestTimeout is the minimum timeout of the requests that follow the creation of a
	// session. It is long enough for sessionQueryWait, the jitter that the agent adds to that wait,
	// and a leader election.
	sessionRequestTimeout = 90 * time.Second
	// slowRenewal is how long a renewal may stay unanswered before later requests go to a fallback
	// agent. It is shorter than lockRenewal, because the next renewal is the last one that can
	// succeed within renewalTimeout.
	slowRenewal = lockRenewal - 500*time.Millisecond
	// templateWait is how long "muster template" gathers changes by default.
	templateWait = 2 * time.Second
	// exitBrokenPipe is the exit code that shells report for SIGPIPE.
	exitBrokenPipe = 141
	// maxExecLine is the maximum length of an output line in bytes. Longer lines are split.
	maxExecLine = 64 << 10
)
