package etcd

import "time"

// version is the etcd release whose API is served. Patroni cannot parse a suffix, and
// Kubernetes enables features by it.
const version = "3.7.0"

// Limits of connections.
const (
	// messageSlack is how many bytes a message may exceed the request limit and still get
	// etcd's error rather than gRPC's.
	messageSlack = 512 << 10
	// maxOpenCalls limits the streams and the waiting Lock and Campaign calls of one connection. Further ones are
	// refused.
	maxOpenCalls = 16_384
	// maxStreams limits all concurrent calls on one connection. Further calls wait in the client.
	maxStreams = maxOpenCalls + 2048
	// maxHeaderBytes limits the headers of a call.
	maxHeaderBytes = 64 << 10
	// windowBytes is the HTTP/2 flow-control window. A fixed window saves the ping that gRPC
	// otherwise sends after small requests to estimate the bandwidth.
	windowBytes = 2 << 20
	// streamWindowBytes is what a call can send before it has reserved memory. It is gRPC's minimum.
	streamWindowBytes = 64 << 10
	// pieceBytes is the size of the pieces in which a large response is encoded.
	pieceBytes = 128 << 10
	// jsonCopies is how many times its size a message needs in the gateway.
	jsonCopies = 6
	// streamWorkers is the number of reused handler goroutines, whose stacks have already
	// grown. Further calls start their own.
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
	// leaderlessTimeout closes a stream that requires a leader.
	leaderlessTimeout = 3 * time.Second
	// pollInterval is how often an idle stream checks the leader and its token, and advances
	// its cursor. It must be well below the leader's delay between compaction and removal.
	pollInterval = time.Second
	// maxWatches and maxWatchKeyBytes limit the watches of one stream and their keys.
	maxWatches       = 65_536
	maxWatchKeyBytes = 16 << 20
	// watchOverhead is the memory of a watch without its keys, in bytes.
	watchOverhead = 512
	// batchVersions and batchBytes end a batch of events at the next revision. A stream whose
	// client does not read holds at most two batches.
	batchVersions = 1000
	batchBytes    = 1 << 20
	// batchEvents does the same, counting each event once per watch that gets it.
	batchEvents = 16 << 10
	// snapshotChunk is the size in bytes of a snapshot message. A client must accept each
	// within snapshotStall, because saving keeps an old state in memory.
	snapshotChunk = 32 << 10
	snapshotStall = time.Minute
)

// defaultLockTTL is the TTL in seconds of the lease for a lock or campaign that names none.
const defaultLockTTL = 60
