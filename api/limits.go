package api

import "time"

// Limits of requests.
const (
	// maxBody is the maximum size of a JSON body in bytes. A registration with the maximum of
	// metadata and checks stays well below it.
	maxBody = 1 << 20
	// maxListElements is the maximum length of one array or object in a body, and
	// maxBodyElements that of all together. They keep a decoded body at a few megabytes.
	maxListElements = 4096
	maxBodyElements = 32768
	// elementBytes is the memory of a decoded element without its text.
	elementBytes = 64
	// maxBodyDepth is the maximum nesting of a body. Free-form fields are returned later, and
	// their indentation grows with the square of the depth.
	maxBodyDepth = 32
	// maxTxnOps is the maximum number of operations in a transaction, which blocks all other
	// writes while it is applied.
	maxTxnOps = 128
	// defaultMaxTxn is the maximum size of a transaction's body in bytes, unless
	// limits.txn_max_req_len or limits.kv_max_value_size overrides it.
	defaultMaxTxn = 512 << 10
	// bodyTime is the timeout for receiving a body. It admits the largest one at 20 KB/s.
	bodyTime = time.Minute
	// MaxEventSize is the maximum encoded size of a user event in bytes, including its name and
	// filters. Clients rely on the number, and it fits in a gossip packet.
	MaxEventSize = 512
	// maxRestore is a sanity limit in bytes on an uploaded snapshot, which is streamed to
	// disk.
	maxRestore = 1 << 40
	// maxPiece bytes of a snapshot or a large response must be transferred within pieceTime,
	// which requires 18 KB/s.
	maxPiece  = 1 << 20
	pieceTime = time.Minute
	// maxAuthorized is the maximum number of permission checks in one request, as in Consul.
	maxAuthorized = 64
	// maxMinQuorum is the highest MinQuorum that Autopilot accepts. No cluster has so many voters.
	maxMinQuorum = 1000
	// defaultQueryTime and maxQueryTime are the default and maximum wait of a blocking query,
	// unless the configuration overrides them.
	defaultQueryTime = 300 * time.Second
	maxQueryTime     = 600 * time.Second
	// A wait is extended at random by up to 1/jitterShare, so that queries that started together
	// do not return together.
	jitterShare = 16
)

// Limits of responses and their caches.
const (
	// maxBuffered is the size in bytes above which a response is streamed.
	maxBuffered = 256 << 10
	// responseBytes is the memory of a large response: its buffer and its compressor.
	responseBytes = maxBuffered + 1<<20
	// minGzip is the size in bytes from which a body is compressed. A smaller one fits in one
	// packet anyway.
	minGzip = 1400
	// maxReloadHeader is the maximum size of a reload report in bytes. Clients and proxies
	// commonly limit all headers together to 8 KiB.
	maxReloadHeader = 4 << 10
	// maxReloadWarnings is the number of warnings in a reload report. More rarely fit, and the log has all.
	maxReloadWarnings = 32
	// maxKeptBodies is the capacity of the response cache in bytes, and maxKeptResponses in entries.
	maxKeptBodies    = 32 << 20
	maxKeptResponses = 8192
	// maxFilling is the number of bytes that all requests together may hold while they fill
	// entries of the response cache. It is also the largest entry that the cache accepts.
	maxFilling = maxKeptBodies / 4
	// maxKeptZipped is the size in bytes, before compression, of the largest response that is cached in compressed
	// form. That is about 100,000 checks. Unlike streaming, filling the cache does not end when the client leaves.
	maxKeptZipped = 64 << 20
	// maxKeptKey is the maximum size of a cache key in bytes. Clients control the query string.
	maxKeptKey = 1 << 10
	// defaultCachedLifetime is how long a ?cached request is remembered for the X-Cache header, and maxCachedRequests
	// is how many are, at about 50 bytes each.
	defaultCachedLifetime = 72 * time.Hour
	maxCachedRequests     = 8192
	// fallbackDelay is how long a read that may fall back waits for the leader before it accepts a stale result.
	fallbackDelay = time.Second
	// maxRefused is the number of rejected registrations that an agent remembers, and maxRefusedBytes bounds each of their
	// texts. An explanation lists them for refusedTime.
	maxRefused      = 64
	maxRefusedBytes = 256
	refusedTime     = time.Hour
	// leaderStatusTimeout is how long such an agent waits for the name of the leader. That suffices to pass over a server that hangs.
	leaderStatusTimeout = 3 * time.Second
	// minOutage is how long such reads then avoid the leader unless a write succeeds, because servers take
	// seconds to notice that they have lost it.
	minOutage = 5 * time.Second
)

// Limits of streams.
const (
	// maxWatches is the maximum number of watches in one change stream.
	maxWatches = 1000
	// maxBehind is how many bytes a subscriber may lag before it is reset to the current state.
	maxBehind = 4 << 20
	// maxJoinBacklog is how many bytes of events are kept for subscribers that have read the state but
	// not yet joined the feed.
	maxJoinBacklog = 64 << 10
	// commentInterval is the longest silence on a change stream, so that proxies keep it open.
	commentInterval = 15 * time.Second
	// commentBytes is the memory of such a comment in a feed's list, which far exceeds its text.
	commentBytes = 256
	// defaultConsumerIdle outlasts the common polling interval of 30 seconds. defaultConsumerGrace covers a balancer's reload.
	defaultConsumerIdle  = 35 * time.Second
	defaultConsumerGrace = 3 * time.Second
	// feedWait is the wait of a feed's blocking query, and feedPause the delay after a failed one.
	feedWait  = time.Minute
	feedPause = 500 * time.Millisecond
	// endGrace is how long a client may take to read the rest of a stream that has ended.
	endGrace = 300 * time.Millisecond
	// maxPayloads and maxPayloadBytes are the capacity of the cache of encoded events.
	// maxPayload is the size in bytes above which an event is not cached.
	maxPayloads     = 4096
	maxPayloadBytes = 16 << 20
	maxPayload      = 1 << 20
	// reauthorizeInterval is how often a stream's permission is checked again, so that a revocation
	// ends it within a second.
	reauthorizeInterval = 500 * time.Millisecond
)

// outageWait is how long a blocking query with ?cached waits while its datacenter is unreachable,
// so that the client neither spins nor misses the recovery for long.
const outageWait = 5 * time.Second

// maxRecentLocks is how many lock keys and semaphore prefixes are remembered, at about 100 bytes each.
const maxRecentLocks = 8192

// lingerTime is how long the body of a rejected request is discarded before its connection is closed.
const lingerTime = time.Second

// readyTimeout is below the default timeout of a Kubernetes probe.
const readyTimeout = 800 * time.Millisecond

// maxSearchBytes limits a search, each of whose words is compared with every instance.
const maxSearchBytes = 256

// auditedIDBytes is how much of a token ID the audit log keeps if it is not known to be an accessor ID.
const auditedIDBytes = 8

// maxNamedCoordinates is the length of a list up to which sorting it by distance reads only the coordinates of its nodes.
const maxNamedCoordinates = 1000

// maxReplacedLabels is how many instances a warning about replaced metadata or tags names, so that it stays readable.
const maxReplacedLabels = 5

// maxServiceSeries is the number of services that one metric names, and maxServiceLabelBytes the length of such a name.
// They bound the size of a scrape. The gauges without labels count all services.
const (
	maxServiceSeries     = 100
	maxServiceLabelBytes = 256
)
