package memory

import "time"

const (
	// Small is the size in bytes up to which a [Claim] needs no reservation. Renewals, pings and
	// most health updates therefore never wait.
	Small = 32 << 10
	// RequestCopies is the number of copies of a write request that are in memory at once: the
	// received bytes, the decoded request, the Raft log entry, and the command decoded from that
	// entry.
	RequestCopies = 4
	// OperationBytes is the estimated memory for decoding and executing one operation of a
	// transaction, or one object in a request. It is charged separately, because the encoded
	// operation can be as short as two bytes.
	OperationBytes = 1 << 10
	// ConnectionBytes is the memory of a client's connection with its buffers and goroutines, and StreamBytes
	// that of a stream or a blocking query.
	ConnectionBytes = 24 << 10
	StreamBytes     = 16 << 10

	// The budget for bytes in flight is 1/inFlightShare of the limit, within these bounds.
	inFlightShare = 8
	minInFlight   = 16 << 20
	maxInFlight   = 512 << 20
	// Urgent claims have an additional allowance of 1/urgentShare of a budget's capacity.
	urgentShare = 4
	// maxWait is how long a claim waits before it is refused.
	maxWait = 30 * time.Second
	// waitingBytes is the minimum amount of data that the client of a waiting request is assumed to
	// have sent already.
	waitingBytes = 64 << 10
	// While other claims are waiting for memory, the budget aborts a reservation that has been held
	// for too long. A reservation may be held for maxHold, plus one second for every slowRate bytes
	// of its size.
	maxHold  = 10 * time.Second
	slowRate = 4 << 20
	// abortInterval is the minimum time between two searches for slow reservations to abort.
	abortInterval = time.Second
	// minOutlasted is the amount of replaced rows, in bytes, that a reader may always keep in
	// memory without being aborted. It is less than any result of [Limit.Outdated].
	minOutlasted = minInFlight / 4
	// reclaimWait is how long [Budget.Reclaim] waits for aborted readers to release their memory.
	// They normally do so at once.
	reclaimWait = time.Second

	// A response from another agent may take 1/responseShare of the memory limit. A larger one would
	// leave too little for the agent itself and for garbage. A read can be sent to every server, so
	// several copies are received only of a response that takes at most 1/hedgedResponseShare.
	responseShare       = 2
	hedgedResponseShare = 8

	// A server's caches share 1/serverCacheShare of its memory limit. A client agent stores no
	// data, so its caches get the larger 1/clientCacheShare. Both get at least minCaches.
	serverCacheShare = 8
	clientCacheShare = 4
	minCaches        = 8 << 20

	// baseBytes is the part of the limit that an agent needs without any data.
	baseBytes = 64 << 20
	// dataPercent is the percentage of [Limit.Usable] that stored data may use. Registrations,
	// sessions and tokens may use a further discoveryPercent. The remainder is for clients, old
	// versions of the state, and garbage.
	dataPercent      = 40
	discoveryPercent = 10
	// heapPercent is the size of the live heap, as a percentage of the limit, at which stored data
	// must stop growing.
	heapPercent = 75
	// The Go runtime's soft limit is runtimePercent of the memory limit. It is reduced for small
	// limits, to leave programBytes for the program's code, which the runtime does not count. The
	// caches shrink when the live heap reaches crowdedPercent of the soft limit, to leave room for
	// garbage.
	runtimePercent = 75
	programBytes   = 40 << 20
	crowdedPercent = 80
	// The quota for the memory of clients is 1/clientShare of the memory limit, and at least
	// minClients bytes. One group of clients may hold groupFactor times the part of the quota that
	// is still free.
	clientShare = 4
	minClients  = 32 << 20
	groupFactor = 3
	// limitAge is how long a detected limit is cached. Limits can change while the process runs.
	limitAge = 250 * time.Millisecond
)
