package forward

import "time"

const (
	// hedgeDelay is how long a non-blocking read waits before it also tries another server.
	hedgeDelay = time.Second
	// callGrace is how much longer than it may hold a request a server may take to
	// answer another agent.
	callGrace = 2 * time.Second
	// staleLimit bounds a stale read at one server: it waits for nothing.
	staleLimit = 2 * time.Second
	// strangerLimit is how long an agent that never met a server looks for one
	// before it says so: resolvers give up on DNS after 5 s.
	strangerLimit = time.Second
	// retryPause is the duration of [Pause].
	retryPause = 50 * time.Millisecond

	// listFor is how long an agent goes by the servers that it chose last.
	listFor = 20 * time.Millisecond
	// nearTrip is how much longer than the shortest round trip, and twice that, a
	// server's may be that still counts as near.
	nearTrip = time.Millisecond
	// avoidFor is how long a server that failed is asked last, at least. Then it is
	// asked, beside the requests, for something that needs a leader, with probeLimit
	// for that: it is no time at all, and an election takes less. While it cannot do
	// it, it is asked last for twice as long each time, up to avoidMost.
	avoidFor   = 5 * time.Second
	avoidMost  = 30 * time.Second
	probeLimit = 2 * time.Second
	// maxAvoided bounds how many such servers are remembered.
	maxAvoided = 1024

	// maxShared is the number of coalescing groups. maxSharedQuery is the largest query, with its
	// token, that is coalesced or cached, in bytes. Together they bound the groups' memory.
	maxShared      = 1024
	maxSharedQuery = 1 << 10
	// maxResponses and maxResponseBytes bound the cache of responses. In memory, a response takes about
	// decodedFactor times its encoded size.
	maxResponses     = 4096
	maxResponseBytes = 64 << 20
	decodedFactor    = 3

	// maxFollowed is the number of entries in [Copies], followFor the idle time after which they are no longer followed, followWait
	// the wait time of a refresh, and followRetry the delay after a failed one.
	maxFollowed = 4096
	followFor   = 10 * time.Minute
	followWait  = 5 * time.Minute
	followRetry = 500 * time.Millisecond
	// maxFollowedBytes bounds the memory of those entries, as does 1/followedShare of the memory for caches. Their
	// number falls in proportion, because each has a goroutine.
	maxFollowedBytes = 64 << 20
	followedShare    = 2
	// maxPending is the number of further entries that may wait for their first result.
	maxPending = 512
	// revalidateInterval is how often an idle entry is refreshed.
	revalidateInterval = 10 * time.Minute
	// fallbackDelay is how long a read that has a cached result waits for a server.
	fallbackDelay = time.Second
	// A change is saved after saveDelay, which collects those that come with it, but at most once in
	// saveInterval. An unchanged cache is saved once in resaveInterval.
	saveDelay      = time.Second
	saveInterval   = time.Minute
	resaveInterval = time.Hour
	// maxCacheFileBytes is more than a full cache needs.
	maxCacheFileBytes = 4 * maxFollowedBytes
	// holdLimit is the longest hold, and the operator's time to restore a snapshot. settleTime is how long
	// the agents of a large cluster need to sync with new servers.
	holdLimit  = time.Hour
	settleTime = 2 * time.Minute
	// isolatedAfter is the lag from which a server without a leader is not trusted with empty results. An election is shorter.
	isolatedAfter = 5 * time.Second
	// heldWait is the longest wait of a blocking query for a held result.
	heldWait = 5 * time.Second
	// verdictWait is the wait time of the query about held instances, and so the precision of a hold's limits.
	// verdictPause is the minimum time between two such queries.
	verdictWait  = 2 * time.Second
	verdictPause = 50 * time.Millisecond
	// unknownTokenRetry is the time between refreshes of an entry whose token the servers have lost.
	unknownTokenRetry = 30 * time.Second
	// tokenUseWindow is how long the holds of such a token are reported after a client has used it. It outlasts
	// common polling intervals, so that an alert does not flap.
	tokenUseWindow = 5 * time.Minute
	// followLagging is the wait time of a refresh after a result from a server without a leader.
	followLagging = 5 * time.Second
	// followNothing is the idle timeout of an empty result.
	followNothing = 20 * time.Second
	// followLeast is the least that one question waits, however fresh answers have to
	// be.
	followLeast = time.Second
	// lingerTime is how long a query stays in the subscription without a reader, and sweepInterval how often that
	// is checked. A declined query, or any query after a server without subscriptions, is not offered for
	// declinedTime.
	lingerTime    = 30 * time.Second
	sweepInterval = 5 * time.Second
	declinedTime  = time.Minute
	// moveDelay is how long another server must be preferred before a working subscription moves there.
	moveDelay = 30 * time.Second
	// maxSubscribedBytes bounds the encoded size of the subscription's results, as does 1/subscribedShare of the
	// memory for caches.
	maxSubscribedBytes = 64 << 20
	subscribedShare    = 4
	// reachLook is between two looks whether a DNS query waits for servers of which
	// none can be reached, and reachLooks how many in a row have to find that: enough
	// for a round of tries, and well below what resolvers wait.
	reachLook  = 100 * time.Millisecond
	reachLooks = 3
)
