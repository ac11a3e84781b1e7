package consumers

import "time"

// Limits of the [Table] in which an agent records its consumers.
const (
	// maxRows is the maximum number of rows in the table, which then take at most 2.7 MB.
	// maxRowsPerAddress keeps the clients at one IP address from evicting all others.
	maxRows           = 16384
	maxRowsPerAddress = maxRows / 4
	// maxLabelBytes limits the total size of the program names and accessor IDs in all rows. Each
	// row that stores either of them counts for an additional labelOverhead bytes.
	maxLabelBytes = 2 << 20
	labelOverhead = 96
	// maxProgramBytes is the length at which the name of a client program is truncated.
	maxProgramBytes = 64
	// evictShare sets the size of an eviction, which drops 1/evictShare of the rows at once. Each
	// eviction scans the whole table, and large batches keep those scans rare. Evicting one row at
	// a time would need an LRU list, whose updates would cost every lookup three more CPU cache
	// misses.
	//
	// evictPause is how long evictions are suspended after a scan has found too few rows that can
	// be evicted. Rows with a running request cannot be evicted.
	evictShare = 8
	evictPause = time.Second
	// addressBuckets is the number of counters that track the rows per client address.
	// serviceBuckets is the number of [gap] records, which track for which services rows were lost.
	// Addresses and services are assigned to them by hash, so several can share one.
	addressBuckets = 4096
	serviceBuckets = 1024
	// watchGap is the longest pause after which a client's next blocking query still counts as part
	// of the same watch. It is also the longest pause between two polls that count as one series.
	watchGap = 5 * time.Second
	// wakeAfter applies while a server waits for a service's consumers. It is how long a blocking
	// query with an outdated index may run before the agent forces it to return. A query whose
	// result has really changed returns sooner than that by itself.
	wakeAfter = 500 * time.Millisecond
	// reconnectTime is the longest time that a gRPC client takes to reconnect. Its connection and
	// its stream each back off for up to two minutes, plus 20% of jitter.
	reconnectTime = 5 * time.Minute
	// adviceTime is how long a client is still reported as ignoring health after it has sent a
	// query with passing=false. The report ends after that time, because the client may have been
	// corrected since.
	adviceTime = 10 * time.Minute
	// identifyTimeout limits how long resolving a client's token may delay that client's first
	// request.
	identifyTimeout = 250 * time.Millisecond
)

// Limits of the [Readers] in which a server notes which agents read each service.
const (
	// maxReaders is the maximum number of agents that a server tracks, and maxNotesPerReader the
	// maximum number of services for one agent. maxNotes limits the total number of pairs of agent
	// and service, which take 12 bytes each.
	maxReaders        = 32768
	maxNotesPerReader = 1024
	maxNotes          = 1 << 20
	// noteLifetime is how long a server remembers a read after it has ended. sweepInterval is how
	// often the server removes older notes.
	noteLifetime  = maxDuration
	sweepInterval = 10 * time.Minute
)

// Limits of surveys. A survey is a server's handling of one request to list the consumers of a
// service, or to wait for them.
const (
	// maxServiceBytes bounds the name of a service, which must fit into a gossip message.
	maxServiceBytes = 256
	// maxRecheckBytes limits the encoded node name and instance ID in a request for fresh check
	// results, which must fit into a gossip message.
	maxRecheckBytes = 700
	// maxSelectorBytes is the longest node name or instance ID in a request.
	maxSelectorBytes = 4096
	// maxDuration is the maximum for the wait, idle and grace parameters of a request.
	maxDuration = time.Hour
	// maxSurveys is the number of requests for consumers that a server handles at once.
	maxSurveys = 256
	// asksPerSecond and askBurst are the rate limit for the gossip messages that a server sends for
	// all its surveys together.
	asksPerSecond = 2000
	askBurst      = 100
	// maxPendingQuestions is the capacity of an agent's [Inbox]. Further requests are dropped, and
	// the server repeats them. maxResponses is the number of requests to which an agent responds
	// concurrently.
	maxPendingQuestions = 2 * maxSurveys
	maxResponses        = 16
	// maxReportRows is the maximum number of consumers in one agent's report. maxReportBytes limits
	// the encoded report, including a server's list of the agents that read the service.
	maxReportRows  = 1000
	maxReportBytes = 4 << 20
	// maxResultRows is the maximum number of consumers in one result. maxCollectedRows is the
	// maximum for all requests that a server is handling; each consumer takes up to 300 bytes. Even
	// beyond these limits, the server keeps one outdated consumer from each agent that reports any,
	// so that it cannot confirm by mistake that all are up to date.
	maxResultRows    = 32768
	maxCollectedRows = 2 * maxResultRows
	// maxNamed limits the lists in a result: the available instances, and the agents whose clients
	// are unknown.
	maxNamed = 1000

	// roundInterval is the pause before a server that waits for consumers asks the agents again.
	// notesInterval is the minimum time before it asks the other servers again which agents read
	// the service.
	roundInterval = 200 * time.Millisecond
	notesInterval = time.Second
	// replyTimeout is how long a server waits for reports after it has sent the last request of a
	// round. deliverTimeout is how long an agent tries to deliver its report.
	replyTimeout   = time.Second
	deliverTimeout = 3 * time.Second
	// recheckTimeout is how long a server waits for the agents' fresh check results. It is below
	// one second, after which the calling agent would try another server.
	recheckTimeout = 750 * time.Millisecond
	// listRounds is the maximum number of times that a server asks an unresponsive agent for its
	// report. It applies to requests that list the consumers without waiting for them.
	//
	// passTimeout limits the total duration of such a listing request. It also applies to a request
	// that waits for the consumers: even if that request's deadline is earlier, the server may take
	// up to passTimeout to ask every agent once.
	listRounds  = 3
	passTimeout = 30 * time.Second
	// viewTimeout is how long a server waits for a leader each time that it reads the instances of
	// the service whose consumers it collects.
	viewTimeout = 2 * time.Second
	// While a server collects the consumers of a service, it sends the calling agent a heartbeat
	// every heartbeatInterval. If no heartbeat arrives for heartbeatTimeout, that agent treats the
	// request as failed. It pauses for retryPause before it repeats a failed request that waits for
	// consumers.
	heartbeatInterval = time.Second
	heartbeatTimeout  = 5 * time.Second
	retryPause        = 500 * time.Millisecond
)
