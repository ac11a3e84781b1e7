package secondary

import "time"

const (
	// catchUpTimeout is how long a request waits for replication. It is also how long a request
	// waits for the refresh of a cached token before it uses the cached permissions.
	catchUpTimeout = time.Second
	// resolveTimeout limits the resolution of a token at the primary.
	resolveTimeout = 3 * time.Second
	// refreshGrace is how long after its TTL a cached token still serves callers that cannot wait
	// for the refresh. It exceeds the usual interval of ZooKeeper pings.
	refreshGrace = 30 * time.Second
	// roundTimeout limits one round of replication. The first one transfers every object.
	roundTimeout = 5 * time.Minute
	// retryInterval is the delay after a failed round of replication. It is also how often the
	// replicator checks whether the replication token or this datacenter's ACL objects have
	// changed.
	retryInterval = time.Second
	// watchWait is the wait time of the blocking query that watches the primary's ACLs. A round of
	// replication follows each such query, so it is also the longest time between rounds.
	// watchInterval is the pause between those queries, which lets one round cover several changes.
	watchWait     = 30 * time.Second
	watchInterval = 50 * time.Millisecond
	// expiryInterval is the time between deletions of expired local tokens.
	expiryInterval = 30 * time.Second

	// maxCached and maxCachedBytes limit the cache of tokens that the primary has resolved.
	maxCached      = 20_000
	maxCachedBytes = 64 << 20
	// maxLookups limits concurrent token resolutions, which unauthenticated clients can cause.
	maxLookups = 1024
)
