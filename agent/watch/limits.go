package watch

import "time"

const (
	// askWait is how long the agent is to wait for a change before it answers anyway. A
	// connection that is dead without a word costs no more than askLimit.
	askWait = time.Minute
	// askLimit is how long an answer may take: askWait, a sixteenth more, and the time for
	// which servers hold a request while there is no leader.
	askLimit = 90 * time.Second
	// maxAnswer is the largest answer in bytes that is read.
	maxAnswer = 64 << 20
	// maxErrorBody is the most bytes of an error that are read and told.
	maxErrorBody = 4 << 10
	// calm is between two answers without news: a server that stops answers at once.
	calm = 100 * time.Millisecond
	// firstRetry is the delay after a failure. It doubles with each further one, up to maxRetry.
	firstRetry = time.Second
	maxRetry   = 5 * time.Second
	// maxSeen is how many events are remembered as told: twice as many as an agent keeps.
	maxSeen = 512
	// settleLimit is how long watches wait for their agent to find a cluster.
	settleLimit = 30 * time.Second
	// scriptGrace is how long a program may go on after it was asked to end.
	scriptGrace = 5 * time.Second
	// DefaultTimeout is how long a URL may take to answer unless the configuration says.
	DefaultTimeout = 10 * time.Second
	// maxOutput is how many bytes of what a handler wrote last are logged.
	maxOutput = 4 << 10
)
