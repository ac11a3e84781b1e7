package memory

import "time"

const (
	// Small is the size in bytes up to which a [Claim] needs no reservation. Renewals, pings and
	// most health updates therefore never wait.
	Small = 32 << 10
	// RequestCopies is how often a request is in memory at once: received, decoded, in the log
	// and decoded from it.
	RequestCopies = 4
	// OperationBytes is the memory of one operation of a transaction, or one object of a request, while it
	// is decoded and executed. Its encoding can be as short as two bytes.
	OperationBytes = 1 << 10
	// ConnectionBytes is the memory of a client's connection with its buffers and goroutines, and StreamBytes
	// that of a stream or a blocking query.
	ConnectionBytes = 24 << 10
	StreamBytes     = 16 << 10

	// The budget for bytes in flight is 1/inFlightShare of the limit, within these bounds.
	inFlightShare = 8
	minInFlight   = 16 << 20
	maxInFlight   = 512 << 20
	// Urgent claims have a further 1/urgentShare of that budget.
	urgentShare = 4
	// maxWait is how long a claim waits before it is refused.
	maxWait = 30 * time.Second
	// waitingBytes is what a waiting request may already have sent.
	waitingBytes = 64 << 10
	// While claims wait, a reservation is aborted after maxHold plus one second per slowRate bytes.
	maxHold  = 10 * time.Second
	slowRate = 4 << 20
	// abortInterval is the time between searches for such reservations.
	abortInterval = time.Second
	// A reader may always outlast minOutlasted bytes of replaced rows, which is below any [Limit.Outdated].
	minOutlasted = minInFlight / 4
	// reclaimWait is how long writes wait for aborted readers to end. They normally do so at once.
	reclaimWait = time.Second

	// The caches share 1/serverCacheShare of a server's limit, and at least minCaches. A client agent has no
	// data, so its share is larger.
	serverCacheShare = 8
	clientCacheShare = 4
	minCaches        = 8 << 20

	// baseBytes is the part of the limit that an agent needs without any data.
	baseBytes = 64 << 20
	// dataPercent is the part of the rest that stored data may use, and discoveryPercent is added for
	// discovery alone. The remainder is for clients, the history and garbage.
	dataPercent      = 40
	discoveryPercent = 10
	// heapPercent of the limit is the live heap at which growth stops.
	heapPercent = 75
	// The runtime aims to stay within runtimePercent of the limit, and leaves at least programBytes for the program's
	// code, which it does not count. The caches shrink at crowdedPercent of that, so that garbage has room.
	runtimePercent = 75
	programBytes   = 40 << 20
	crowdedPercent = 80
	// The quota for clients is 1/clientShare of the limit, and at least minClients. One group may hold
	// groupFactor times what is still free.
	clientShare = 4
	minClients  = 32 << 20
	groupFactor = 3
	// limitAge is how long a detected limit is cached. Limits can change while the process runs.
	limitAge = 250 * time.Millisecond
)
