package forward

import "time"

const (
	// hedgeDelay is how long a non-blocking read waits before it also tries another server.
	hedgeDelay = time.Second
	// callGrace is the time that a server gets to respond, in addition to the time for which it may
	// wait for a leader.
	callGrace = 2 * time.Second
	// staleReadTimeout is the timeout for a non-blocking stale read at one server. It is short
	// because such a read needs no leader. At a distant server, the timeout is at least
	// staleReadRoundTrips round trips, because TCP's slow start needs up to three round trips to
	// deliver the first part of a large response.
	staleReadTimeout    = 2 * time.Second
	staleReadRoundTrips = 4
	// firstContactTimeout is how long a request waits for a server while the agent has never known
	// one. It is short so that the error arrives before DNS resolvers give up, after 5 s.
	firstContactTimeout = time.Second
	// retryPause is the duration of [Pause].
	retryPause = 50 * time.Millisecond

	// serverListTTL is how long [Router.List] reuses its ordered list of servers.
	serverListTTL = 20 * time.Millisecond
	// nearRTTMargin determines which servers count as near: those whose round-trip time is at most
	// twice the shortest one, plus this margin.
	nearRTTMargin = time.Millisecond
	// minAvoidTime is how long a server that has failed is tried last. After that time, the router
	// probes the server in the background with a read that needs a leader. Each time the probe
	// fails, the time doubles, up to maxAvoidTime.
	//
	// probeTimeout is the timeout of such a probe. The read itself is fast, and an election takes
	// less than this time.
	minAvoidTime = 5 * time.Second
	maxAvoidTime = 30 * time.Second
	probeTimeout = 2 * time.Second
	// maxAvoided is the maximum number of failed servers that the router remembers.
	maxAvoided = 1024

	// maxShared is the maximum number of distinct queries whose concurrent requests are merged into
	// one RPC. maxSharedQuery is the size in bytes of the largest query, with its token, that is
	// merged or receives differences. Together they bound the memory for merging.
	maxShared      = 1024
	maxSharedQuery = 1 << 10
	// maxResponses and maxResponseBytes bound the cache of responses. In memory, a response takes about
	// decodedFactor times its encoded size.
	maxResponses     = 4096
	maxResponseBytes = 64 << 20
	decodedFactor    = 3
	// maxListBytes bounds the cache of responses that are lists of checks, nodes, instances or
	// services. One list may take a quarter of it, which is enough for about 80,000 checks.
	maxListBytes = 256 << 20

	// minBlockingWait is the wait time of a blocking query that no change can wake, such as one
	// with an index from a replaced cluster. It keeps the caller from polling in a tight loop.
	minBlockingWait = 500 * time.Millisecond
	// lingerTime is how long a query stays in the subscription after its last reader has returned.
	// sweepInterval is how often such queries are removed.
	//
	// declinedTime is how long the agent waits before it tries again to subscribe to a query that a
	// server has declined.
	lingerTime    = 30 * time.Second
	sweepInterval = 5 * time.Second
	declinedTime  = time.Minute
	// moveDelay is how long another server must be preferred before a working subscription moves there.
	moveDelay = 30 * time.Second
	// maxSubscribedBytes bounds the total encoded size of the subscription's results. They are also
	// limited to 1/subscribedShare of the memory for caches.
	maxSubscribedBytes = 64 << 20
	subscribedShare    = 4
	// reachCheckInterval is how often a waiting DNS query checks whether any server can be reached.
	// The query fails after maxUnreachableChecks consecutive checks have found none. That is long
	// enough to try every server once, and well below the timeout of resolvers.
	reachCheckInterval   = 100 * time.Millisecond
	maxUnreachableChecks = 3
)
