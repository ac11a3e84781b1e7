package xds

import "time"

// Limits of clients.
const (
	maxRequestBytes = 1 << 20
	maxHeaderBytes  = 16 << 10
	// maxResources limits the names in one request, and maxNameBytes each name, the zone and the token.
	maxResources = 1000
	maxNameBytes = 512
	// maxStreams limits the streams of one connection. Clients use one.
	maxStreams = 16
	// maxFeeds limits the blocking queries of all streams together.
	maxFeeds = 10_000
	// subscriptionBytes is the memory of a subscription without its name and its feed.
	subscriptionBytes = 256
	// bufferBytes is the size of a connection's read and write buffers. gRPC's default is 32 KiB each.
	bufferBytes = 4 << 10
	// batchBytes ends a response at the next assignment. A client that does not read holds at most
	// two responses.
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
	// minStreamTime delays the failure of a stream that has had a response. gRPC clients reconnect
	// such streams without backoff.
	minStreamTime = time.Second

	// resendDelay slows the loop with a client that acknowledges every response twice.
	resendDelay = 50 * time.Millisecond

	// queryWait is the duration of a blocking query.
	queryWait = time.Minute
	// retryDelay is the pause after a failed query.
	retryDelay = 250 * time.Millisecond
	// recheckWait is the duration of the first query after a failure, which may have hidden a change
	// of permissions. Subscriptions without permission are checked again at the same interval.
	recheckWait = time.Second
	// resourceOverhead bounds the bytes that frame a resource in a response.
	resourceOverhead = 8
	// leaderTimeout limits the wait for the leader's confirmation of a result.
	leaderTimeout = time.Second
	// settingsInterval is how often [Config.Settings] is checked for changes.
	settingsInterval = time.Second
	// logInterval is the shortest time between two warnings of one kind.
	logInterval = time.Second
)
