package client

import "time"

const (
	// consumersMargin is added to the HTTP timeout of a wait for consumers. It covers the default
	// grace period, and the last requests that the agent sends to other agents during the wait.
	consumersMargin = 10 * time.Second
	// maxResponseBytes and maxErrorBytes limit the size of a response body and of an error body.
	// They protect the program's memory if the configured address is not that of an agent.
	maxResponseBytes = 64 << 20
	maxErrorBytes    = 64 << 10
	// maxUpdateAttempts limits the attempts of UpdateTrafficPolicy. Each conflict means that
	// another writer has succeeded, so up to this many concurrent updates will all complete.
	maxUpdateAttempts = 256
)

// Limits of a [Balancer].
const (
	// maxNames is the maximum number of names that a balancer watches. The blocking query of each
	// name uses a connection, and an agent limits the number of connections from one host.
	maxNames = 128
	// idlePeriod is how long a balancer keeps watching a name that is not used.
	idlePeriod = 10 * time.Minute
	// firstListTimeout is how long calls wait for the first list of instances for a name. It leaves
	// time for the agent to fall back to its cache, which the agent does after one second.
	firstListTimeout = 3 * time.Second
	// queryWait is the wait time of a blocking query. A change to the agent's own settings does not
	// wake the query, so the balancer sees such a change after at most this time.
	//
	// queryTimeout is the additional time after which a query is abandoned. It is longer than the
	// agent's jitter and its wait for a leader.
	queryWait    = time.Minute
	queryTimeout = 20 * time.Second
	// minQueryInterval is the minimum time between two queries for a name, which limits the cost of
	// a service that changes constantly. After a failed query, a random delay of up to retryPause
	// is added.
	minQueryInterval = 100 * time.Millisecond
	retryPause       = time.Second
	// connectTimeout limits a connection attempt if other instances remain to be tried. It is long
	// enough for TCP to retransmit one lost SYN.
	connectTimeout = 1100 * time.Millisecond
	// handshakeTimeout limits a TLS handshake. connectTimeout does not detect a process that hangs,
	// because the kernel still accepts connections for it.
	handshakeTimeout = 3 * time.Second
	// initialBackoff is how long calls avoid an instance after a failed connection. The period
	// doubles with each further failure, up to maxBackoff.
	initialBackoff = 5 * time.Second
	maxBackoff     = time.Minute
	// After failingAfter failed requests in a row, an instance's weight is divided by
	// failingDivisor until one of its requests succeeds.
	failingAfter   = 5
	failingDivisor = 20
	// maxBackoffAttempts is how many instances that are in backoff one call tries. Without this
	// limit, each call to a large, unreachable service would dial every instance.
	maxBackoffAttempts = 3
	// idleConnTimeout is used if the base transport has no IdleConnTimeout. It ensures that a
	// connection is eventually closed even if it was busy when its instance left the list.
	idleConnTimeout = 90 * time.Second
)
