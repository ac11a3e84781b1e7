package client

import "time"

const (
	// consumersMargin covers the default grace period, and the last questions of a wait for consumers.
	consumersMargin = 10 * time.Second
	// maxResponseBytes and maxErrorBytes bound the memory that a wrong address can make a program use.
	maxResponseBytes = 64 << 20
	maxErrorBytes    = 64 << 10
	// maxUpdateAttempts limits the retries of an update. Each conflict means that another writer succeeded, so this
	// many concurrent updates all complete.
	maxUpdateAttempts = 256
)

// Limits of a [Balancer].
const (
	// maxNames bounds the blocking queries. Each needs one of the connections that an agent allows a host.
	maxNames = 128
	// idlePeriod is how long an unused name is followed.
	idlePeriod = 10 * time.Minute
	// firstListTimeout is how long calls wait for the first list of a name. An agent turns to its cache after a second.
	firstListTimeout = 3 * time.Second
	// queryWait is the wait of a blocking query, and so the longest delay of a change to the agent's own settings.
	// A query is abandoned queryTimeout later, which exceeds the agent's jitter and its wait for a leader.
	queryWait    = time.Minute
	queryTimeout = 20 * time.Second
	// minQueryInterval bounds the cost of a service that changes all the time. A failure adds up to retryPause.
	minQueryInterval = 100 * time.Millisecond
	retryPause       = time.Second
	// connectTimeout applies while other instances remain. It lets TCP repeat one lost SYN.
	connectTimeout = 1100 * time.Millisecond
	// handshakeTimeout bounds a TLS handshake, because the kernel accepts connections for a process that hangs.
	handshakeTimeout = 3 * time.Second
	// initialBackoff is how long calls avoid an instance that could not be reached, and maxBackoff how long after many failures.
	initialBackoff = 5 * time.Second
	maxBackoff     = time.Minute
	// After failingAfter failed requests in a row, an instance's weight is divided by failingDivisor until one succeeds.
	failingAfter   = 5
	failingDivisor = 20
	// maxBackoffAttempts is how many resting instances a call tries.
	// Otherwise each call would dial every instance of a large service that is unreachable.
	maxBackoffAttempts = 3
	// idleConnTimeout applies if the transport has none. It ends the connections that were busy when their instance went.
	idleConnTimeout = 90 * time.Second
)
