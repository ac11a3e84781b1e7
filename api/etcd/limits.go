package etcd

import "time"

// version is the etcd release whose API Muster serves and reports. It must not have a suffix, which
// Patroni cannot parse. Kubernetes decides by this version which features to use.
const version = "3.7.0"

// Limits of connections.
const (
	// messageSlack is how many bytes gRPC accepts beyond the request limit. A request that exceeds
	// the limit by less than this gets etcd's "request is too large" error instead of gRPC's own.
	messageSlack = 512 << 10
	// maxOpenCalls limits the streams and the waiting Lock and Campaign calls of one connection.
	// Calls over the limit are rejected.
	maxOpenCalls = 16_384
	// maxStreams limits all concurrent calls on one connection. Further calls wait in the client.
	maxStreams = maxOpenCalls + 2048
	// maxHeaderBytes limits the headers of a call.
	maxHeaderBytes = 64 << 10
	// windowBytes is the HTTP/2 flow-control window. A fixed window saves the ping that gRPC
	// otherwise sends after small requests to estimate the bandwidth.
	windowBytes = 2 << 20
	// streamWindowBytes is the HTTP/2 flow-control window of one call, and so the most that a
	// client can send before the server has reserved memory for the request. gRPC allows no smaller
	// window.
	streamWindowBytes = 64 << 10
	// pieceBytes is the size of the pieces in which a large response is encoded.
	pieceBytes = 128 << 10
	// jsonCopies estimates the memory that the JSON gateway needs for a message, as a multiple of
	// the message's size.
	jsonCopies = 6
	// streamWorkers is the number of goroutines that gRPC reuses for handlers, which saves growing
	// a new stack for each call. If all are busy, a call gets a new goroutine.
	streamWorkers = 256

	// readTimeout limits the wait for a connection's first bytes and for an HTTP request.
	readTimeout = 30 * time.Second
	// idleTimeout closes an idle HTTP connection, and triggers a ping on a gRPC connection.
	idleTimeout = 5 * time.Minute
	// minPingInterval is how often clients may send keepalive pings.
	minPingInterval = 5 * time.Second
	// acceptRetry is the pause after a failed accept.
	acceptRetry = 100 * time.Millisecond
	// shutdownGrace is how long running calls may take to finish when the agent stops.
	shutdownGrace = 250 * time.Millisecond
	// healthTimeout limits the read behind a health check.
	healthTimeout = 2 * time.Second
)

// Limits of streams.
const (
	// leaderlessTimeout is how long the cluster may be without a leader before the server closes
	// the streams whose clients have asked to require one.
	leaderlessTimeout = 3 * time.Second
	// pollInterval is how often an idle stream checks for a leader, checks its token, and advances
	// its cursor. It must be well below the time that the leader waits between a compaction and the
	// removal of the compacted rows. Otherwise an idle watch could fall behind the removal and be
	// canceled.
	pollInterval = time.Second
	// maxWatches and maxWatchKeyBytes limit the watches of one stream and their keys.
	maxWatches       = 65_536
	maxWatchKeyBytes = 16 << 20
	// watchOverhead is the memory of a watch without its keys, in bytes.
	watchOverhead = 512
	// batchVersions and batchBytes limit the changes that a stream reads in one batch, and their
	// size. A batch that reaches a limit still completes its current revision. A stream whose
	// client does not read holds at most two batches.
	batchVersions = 1000
	batchBytes    = 1 << 20
	// batchEvents limits the events in a batch. A change counts once for each watch that receives
	// it.
	batchEvents = 16 << 10
	// snapshotChunk is the size in bytes of one message of a snapshot download. The client must
	// accept each message within snapshotStall, because the download keeps an old version of the
	// state in memory.
	snapshotChunk = 32 << 10
	snapshotStall = time.Minute
)

// defaultLockTTL is the TTL in seconds of the lease that the server grants for a Lock or Campaign
// request without a lease.
const defaultLockTTL = 60
