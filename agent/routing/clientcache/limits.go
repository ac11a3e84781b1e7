package clientcache

import "time"

const (
	// maxKeyBytes is the size of the largest query, with its token, that is cached.
	maxKeyBytes = 1 << 10
	// maxFollowed is the maximum number of results in a [Cache]. followFor is the idle time after
	// which an entry is no longer kept up to date by a blocking query. followWait is the wait time
	// of that query, and followRetry is the delay after it has failed.
	maxFollowed = 4096
	followFor   = 10 * time.Minute
	followWait  = 5 * time.Minute
	followRetry = 500 * time.Millisecond
	// maxFollowedBytes bounds the memory of the cache's entries. The entries are also limited to
	// 1/followedShare of the memory for all caches. If that second limit is lower, the maximum
	// number of entries falls in proportion, because the goroutine of each entry needs memory too.
	maxFollowedBytes = 64 << 20
	followedShare    = 2
	// dnsPercent protects DNS results: while they take at most this percentage of the cache, in
	// entries and in bytes, they are never evicted in favor of other results.
	dnsPercent = 75
	// When the cache is full, the results of tokens that have been idle for followFor are evicted
	// first, as long as together they take more than 1/idleShare of the cache. Next come the
	// results of the token with the largest usage, as long as they take more than 1/tokenShare.
	tokenShare = 4
	idleShare  = 16
	// maxPending is the number of entries beyond the cache's capacity that may wait for their first
	// result.
	maxPending = 512
	// revalidateInterval is how often an idle entry is refreshed.
	revalidateInterval = 10 * time.Minute
	// fallbackDelay is how long a read that has a cached result waits for a server.
	fallbackDelay = time.Second
	// saveDelay is how long the cache waits after a change before it saves its file, so that
	// related changes are saved together. saveInterval is the minimum time between such saves. An
	// unchanged cache is saved every resaveInterval.
	saveDelay      = time.Second
	saveInterval   = time.Minute
	resaveInterval = time.Hour
	// maxCacheFileBytes is the size of the largest cache file that is loaded. A full cache needs
	// less.
	maxCacheFileBytes = 4 * maxFollowedBytes
	// holdLimit is the longest time for which the cache serves instances that the servers have
	// lost. An operator has this long to restore a snapshot before those instances leave discovery.
	// settleTime is how long the agents of a large cluster need to sync with new servers.
	holdLimit  = time.Hour
	settleTime = 2 * time.Minute
	// minSyncTime is how long the agents of a small cluster need to sync with new servers.
	minSyncTime = 15 * time.Second
	// isolatedAfter is how long a server may be without a leader before the cache distrusts its
	// empty results. An election takes less time.
	isolatedAfter = 5 * time.Second
	// heldWait is the longest time for which a client's blocking query waits while its result
	// includes instances that the servers may have lost.
	heldWait = 5 * time.Second
	// confirmationWait is the wait time of the blocking query that asks the servers about instances
	// that they may have lost. The cache checks the deadlines of those instances only between two
	// queries, so it can miss a deadline by this much. confirmationPause is the minimum time
	// between two such queries.
	confirmationWait  = 2 * time.Second
	confirmationPause = 50 * time.Millisecond
	// unknownTokenRetry is the time between refreshes of an entry whose token the servers have lost.
	unknownTokenRetry = 30 * time.Second
	// tokenUseWindow applies to a token that the servers have lost. [Cache.Status] reports the
	// instances that the cache still serves for that token until this long after the token's last
	// use. The time is longer than common polling intervals of clients, so that an alert on the
	// status does not flap between two polls.
	tokenUseWindow = 5 * time.Minute
	// laggingFollowWait is the longest wait time of an entry's blocking query after a result from a
	// server that lags or has no leader.
	laggingFollowWait = 5 * time.Second
	// emptyIdleTimeout is how long an empty result stays in the cache without being read.
	emptyIdleTimeout = 20 * time.Second
	// minFollowWait is the shortest wait time of the blocking query that keeps an entry up to date,
	// even if a reader's MaxStale would require a shorter one.
	minFollowWait = time.Second
)
