package xds

import "time"

// Limits of clients.
const (
	maxRequestBytes = 1 << 20
	maxHeaderBytes  = 16 << 10
	// maxResources limits the names in one request, and maxNameBytes each name, the zone and the token.
	maxResources = 1000
	maxNameBytes = 512
	// maxStreams limits the streams of one connection. A client normally needs only one.
	maxStreams = 16
	// maxFeeds limits the blocking queries of all streams together.
	maxFeeds = 10_000
	// subscriptionBytes is the memory of a subscription without its name and its feed.
	subscriptionBytes = 256
	// bufferBytes is the size of a connection's read and write buffers. gRPC's default is 32 KiB each.
	bufferBytes = 4 << 10
	// batchBytes limits the size of a response with several assignments. The assignment that
	// reaches the limit is the last one in its response. A client that does not read keeps at most
	// two responses in memory.
	batchBytes = 256 << 10
	// maxLoggedBytes truncates a client's text in the log.
	maxLoggedBytes = 1024
	// maxRejections limits the rejections that the server remembers, at about 3 KiB each.
	maxRejections = 256
)

const (
	// handshakeTimeout limits the wait for a connection's HTTP/2 preface.
	handshakeTimeout = 30 * time.Second
	// minPingInterval is how often clients may send keepalive pings. It leaves room for the jitter
	// of a 10-second interval.
	minPingInterval = 5 * time.Second
	// idlePing is the idle time after which the server checks that a client still exists.
	idlePing = time.Minute
	// minStreamTime is the minimum lifetime of a stream that has sent a response; an earlier
	// failure is delayed until then. gRPC clients reconnect without backoff after such a stream
	// fails, and would otherwise retry in a tight loop.
	minStreamTime = time.Second

	// resendDelay is the pause before assignments are sent again in response to a repeated request.
	// Without it, a client that acknowledges every response twice would cause a tight loop.
	resendDelay = 50 * time.Millisecond

	// queryWait is the maximum duration of a feed's blocking query.
	queryWait = time.Minute
	// retryDelay is the pause after a failed query.
	retryDelay = 250 * time.Millisecond
	// recheckWait is the maximum duration of a feed's first query after a failure. It is short
	// because the feed may have missed a change of permissions during the failure. It is also the
	// interval at which subscriptions that lack permission are checked again.
	recheckWait = time.Second
	// resourceOverhead is an upper bound on the bytes of protobuf framing around each resource in a
	// response.
	resourceOverhead = 8
	// leaderTimeout limits the wait for the leader's confirmation of a result.
	leaderTimeout = time.Second
	// settingsInterval is how often the settings and the default token are checked for changes.
	settingsInterval = time.Second
	// logInterval is the shortest time between two warnings of one kind.
	logInterval = time.Second
)
