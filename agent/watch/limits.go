package watch

import "time"

const (
	// queryWait is the wait time of each blocking query. It is short so that a connection that dies
	// silently is noticed within queryTimeout.
	queryWait = time.Minute
	// queryTimeout is the timeout of one query. It covers queryWait, the jitter of up to a
	// sixteenth that is added to it, and the time for which servers hold a request while there is
	// no leader.
	queryTimeout = 90 * time.Second
	// maxResponseBytes is the maximum size of a response body, in bytes.
	maxResponseBytes = 64 << 20
	// maxErrorBody is the maximum number of bytes of an error response that are included in the
	// error.
	maxErrorBody = 4 << 10
	// unchangedDelay is the delay after a query that returned early without a change. It prevents a
	// busy loop, because a server that is shutting down answers blocking queries at once.
	unchangedDelay = 100 * time.Millisecond
	// firstRetry is the delay after a failure. It doubles with each further one, up to maxRetry.
	firstRetry = time.Second
	maxRetry   = 5 * time.Second
	// maxSeen is the number of reported event IDs that a watch remembers. It is twice the number of
	// events that an agent retains.
	maxSeen = 512
	// settleLimit is how long watches wait for their agent to find a cluster.
	settleLimit = 30 * time.Second
	// scriptGrace is how long a handler program may keep running after it was asked to terminate.
	scriptGrace = 5 * time.Second
	// DefaultTimeout is the default timeout of an HTTP handler's request.
	DefaultTimeout = 10 * time.Second
	// maxOutput is the maximum number of bytes that are logged of a program's last output, or of an
	// HTTP handler's response.
	maxOutput = 4 << 10
)
