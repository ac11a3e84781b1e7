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
	// evictShare sets the size of an eviction, which drops 1/evictShare of the rows at once. An
	// eviction scans the table, so large batches make that cost rare.
	//
	// evictPause is how long evictions are suspended after a scan has found too few rows without a
	// running request.
	evictShare = 8
	evictPause = time.Second
	// addressBuckets is the number of counters for the rows per address, and serviceBuckets the
	// number of gap records. Addresses and services are assigned to them by hash, so several can
	// share one.
	addressBuckets = 4096
	serviceBuckets = 1024
	// watchGap is the longest pause after which a client's next blocking query still counts as part
	// of the same watch. It is also the longest pause between two polls that count as one series.
	watchGap = 5 * time.Second
	// wakeAfter is how long a blocking query with an outdated index may run before a wait forces it
	// to return. A query whose result has really changed returns sooner than that by itself.
	wakeAfter = 500 * time.Millisecond
	// reconnectTime is the longest time that a gRPC client takes to reconnect. Its connection and
	// its stream each back off for up to two minutes, plus 20% of jitter.
	reconnectTime = 5 * time.Minute
	// adviceTime is how long a client is still flagged after a query with passing=false. The flag
	// expires because the client may have been corrected since.
	adviceTime = 10 * time.Minute
	// identifyTimeout limits how long resolving a client's token may delay that client's first
	// request.
	identifyTimeout = 250 * time.Millisecond
)

// Limits of the [Readers] in which a server notes which agents read each service.
const (
	// maxReaders is the maximum number of agents, and maxNotesPerReader the maximum number of
	// services for one agent. maxNotes limits the total number of notes, which take 12 bytes each.
	maxReaders        = 32768
	maxNotesPerReader = 1024
	maxNotes          = 1 << 20
	// noteLifetime is how long a server remembers a read after it has ended. sweepInterval is how
	// often the server removes older notes.
	noteLifetime  = maxDuration
	sweepInterval = 10 * time.Minute
)

// Limits of surveys, which are the lists and waits that a server runs.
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
	// maxSurveys is the number of lists and waits that a server runs at once.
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
	// maximum for all of a server's surveys together; each consumer takes up to 300 bytes. Even
	// beyond these limits, a survey keeps one consumer with an outdated list from each agent.
	maxResultRows    = 32768
	maxCollectedRows = 2 * maxResultRows
	// maxNamed limits the lists in a result: the available instances, and the agents whose clients
	// are unknown.
	maxNamed = 1000

	// roundInterval is the pause between two rounds of requests in a wait. notesInterval is the
	// minimum time before a survey asks the servers again which agents read the service.
	roundInterval = 200 * time.Millisecond
	notesInterval = time.Second
	// replyTimeout is how long a server waits for reports after it has sent the last request of a
	// round. deliverTimeout is how long an agent tries to deliver its report.
	replyTimeout   = time.Second
	deliverTimeout = 3 * time.Second
	// recheckTimeout is how long a server waits for the agents' fresh check results. It is below
	// one second, after which the calling agent would try another server.
	recheckTimeout = 750 * time.Millisecond
	// listRounds is how many times a list asks an agent that does not respond. passTimeout limits
	// the duration of a list. A wait with a shorter deadline may also take this long to ask all
	// agents once.
	listRounds  = 3
	passTimeout = 30 * time.Second
	// viewTimeout is how long a survey waits for a leader each time that it reads the service's
	// instances.
	viewTimeout = 2 * time.Second
	// A server sends a heartbeat every heartbeatInterval while it runs a survey. The calling agent
	// starts the wait again if it gets no heartbeat for heartbeatTimeout. After an error, it pauses
	// for retryPause first.
	heartbeatInterval = time.Second
	heartbeatTimeout  = 5 * time.Second
	retryPause        = 500 * time.Millisecond
)
