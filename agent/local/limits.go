package local

import "time"

// Per-agent limits. They prevent a runaway client from filling the catalog of the whole cluster.
const (
	// MaxServices is the maximum number of instances registered at one agent.
	MaxServices = 10_000
	// MaxChecks is the maximum number of checks registered at one agent.
	MaxChecks = 50_000
	// MaxFileSize is the maximum size in bytes of a persisted definition file.
	MaxFileSize = 4 << 20
	// MaxJournalSize is the maximum size in bytes of the journal, which holds the definitions of
	// one batch of registrations before they replace existing files.
	MaxJournalSize = 64 << 20
)

// Concurrent changes.
const (
	// A batch takes no further request once it has maxBatchRequests, or files of maxBatchBytes. TTL updates wait for it.
	maxBatchRequests = 256
	maxBatchBytes    = 4 << 20
	// maxFileWrites is how many files are synced at once, which lets the file system commit them together.
	// Each takes a thread and a descriptor.
	maxFileWrites = 32
	// maxCatalogWrites is how many catalog writes can be in flight, which lets the servers commit them together.
	maxCatalogWrites = 64
)

// The memory of registrations.
const (
	// serviceBytes and checkBytes are the memory of an entry beside its definition: its local state, its
	// places in the table, and a check's runner.
	serviceBytes = 512
	checkBytes   = 1024
	// probeBytes is added for a check that the agent runs, unlike a TTL check.
	probeBytes = 1792
	// rowCopies counts the agent's own row, and the catalog's, which a full sync reads.
	rowCopies = 2
	// slackBytes is charged in advance, so that an entry can be registered again with a small change,
	// such as a longer version, when no memory is left.
	slackBytes = 256
	// A service may hold serviceFactor times the memory that is still free, and a token tokenFactor times.
	// One service therefore leaves a quarter to the others, and one token an eighth.
	serviceFactor = 3
	tokenFactor   = 7
	// freeReasonBytes is the longest reason with which maintenance mode is never refused.
	freeReasonBytes = 1 << 10
)

// Anti-entropy intervals and limits.
const (
	// FullSyncInterval is the interval between full syncs. Random jitter, scaled by the cluster
	// size, is added.
	FullSyncInterval = time.Minute
	// RetryInterval is the delay before a full sync after a sync has failed. Jitter is added as for
	// FullSyncInterval. It is also the shortest delay before denied entries are written again.
	RetryInterval = 15 * time.Second
	// StartRetryInterval replaces RetryInterval until the first successful full sync: a starting
	// agent is usually only waiting for a leader, and its services are not yet discoverable. After
	// other kinds of failure, the delay doubles up to RetryInterval.
	StartRetryInterval = time.Second
	// ServerUpStagger is the maximum random delay, before scaling by the cluster size, of a full
	// sync that is triggered by servers becoming reachable again.
	ServerUpStagger = 3 * time.Second
	// MoveStagger, multiplied by the cluster size, is the maximum random delay of a full sync with
	// a catalog that lacks the local registrations. The delay never exceeds the scaled
	// ServerUpStagger.
	MoveStagger = 3 * time.Millisecond
	// ReplacedInterval is the minimum time from the start of one full sync to the start of another
	// that is triggered by a catalog replacement or a token change, however many notifications
	// arrive.
	ReplacedInterval = time.Second
	// CatalogTimeout is the timeout for each catalog call. It exceeds the time that a call may wait
	// for a leader election.
	CatalogTimeout = 10 * time.Second
	// SyncWait is how long a registration waits to be written to the catalog. The registration
	// succeeds even if the wait times out.
	SyncWait = 2 * time.Second
	// finishTimeout bounds how long unreachable servers can delay a leave.
	finishTimeout = 500 * time.Millisecond
	// FirstOutputGather is how long the first output of a check, or of a new cause, is delayed, so that it can be
	// batched with that of other checks. The delay is too short for a reader to notice.
	FirstOutputGather = 500 * time.Millisecond
	// SweepInterval is the interval between scans for instances that have been critical for too
	// long.
	SweepInterval = 30 * time.Second
	// AliasPause is the minimum time between two catalog reads by one alias check. It limits the
	// load caused by a target node that changes frequently.
	AliasPause = 200 * time.Millisecond
	// aliasOutageRetry is the longest delay between the reads of an alias check during an outage.
	aliasOutageRetry = 8 * time.Second
	// FlapWindow is the period over which status changes are counted, and MaxFlaps is the maximum
	// number recorded per check.
	FlapWindow = 10 * time.Minute
	MaxFlaps   = 64
	// MaxChecksPerCall is the maximum number of checks in one catalog registration, which limits
	// the size of its log entry.
	MaxChecksPerCall = 64
	// pushRetry is the minimum pause before a failed write is repeated. In a large cluster, it is
	// pushRetryLarge.
	pushRetry      = time.Second
	pushRetryLarge = 5 * time.Second
	// urgentRetry replaces both while a failed node would wait for the write. A rate limit saves up one second of requests.
	urgentRetry = 500 * time.Millisecond
	// writeGrace is how long a failure may stay unwritten before the agent tests whether it is cut off. It repeats the test
	// every isolationInterval, which is less than gossip needs to fail a silent node.
	writeGrace        = 100 * time.Millisecond
	isolationInterval = 2 * time.Second
	// startStagger, times the number of new checks, is the time within which they first run. Only
	// checks that run commands may take longer than maxFirstDelay.
	startStagger  = 5 * time.Millisecond
	maxFirstDelay = 10 * time.Second
	// startWait is how long after the agent's start a request for an instance's health waits for the first results
	// of its checks.
	startWait = 10 * time.Second
	// maxDowntime is how long the healthy results of polled checks outlast their agent. Other servers notice its absence
	// sooner, but a single server has none. heartbeatInterval is the precision of that time after a crash.
	maxDowntime       = 10 * time.Second
	heartbeatInterval = time.Second
	// deniedStagger, times the cluster size and the number of denied writes, is the minimum pause before an agent
	// retries them. If all agents are denied alike, the servers get at most 1,000 retries per second.
	deniedStagger = time.Millisecond
	// scaleFrom is the cluster size above which the jitter of full syncs is increased.
	scaleFrom = 128
)
