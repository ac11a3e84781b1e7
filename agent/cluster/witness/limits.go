package witness

import "time"

const (
	// maxRefusal is how long an agent waits for its former servers. It covers a reboot of those
	// servers, and limits the outage that a wrong refusal causes.
	maxRefusal = 10 * time.Minute
	// refusalExpiry is how long a server stays out of the gossip pool after its last refusal.
	refusalExpiry = time.Minute
	// maxRefused limits the servers that an agent refuses at one time, and maxRefusers the refusing
	// agents that a server lists.
	maxRefused, maxRefusers = 16, 4096
	// maxReportBytes limits the texts that a server keeps for each refusing agent.
	maxReportBytes = 512

	// A server sends an agent a statement after each write, but at most one every updateGap.
	// Without writes, it sends one every updateInterval. An agent also asks the servers that it
	// refuses every updateInterval. See [scaled] for large pools.
	updateGap      = 250 * time.Millisecond
	updateInterval = 2 * time.Second
	// smallPool is the largest number of members for which these times are not scaled.
	smallPool = 100
	// maxRepeat is the longest pause between two requests to a refused server. An operator's join
	// takes effect with the next request.
	maxRepeat = 30 * time.Second

	// callTimeout limits one comparison. It covers a new connection to a distant server.
	callTimeout = 10 * time.Second
	// retryPause is how long the calls on a connection reuse the error of a failed comparison.
	retryPause = 100 * time.Millisecond

	// saveInterval is how often an agent saves its memory while its cluster keeps its leader and
	// voters. saveTimeout is how long a save may delay the agent's stop, or an operator's join.
	saveInterval = time.Minute
	saveTimeout  = time.Second
	// maxPeriods is the number of periods with a leader that an agent remembers.
	maxPeriods = 16
)

// scaled lengthens a pause in a large pool, so that the servers' load does not grow with the pool.
func scaled(pause time.Duration, members int) time.Duration {
	return pause * time.Duration(max(1, members/smallPool))
}
