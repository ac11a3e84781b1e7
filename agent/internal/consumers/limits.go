package consumers

import "time"

// Limits of an agent's table.
const (
	// maxRows is the number of rows, which take at most 2.7 MB. maxRowsPerAddress keeps one address from displacing all others.
	maxRows           = 16384
	maxRowsPerAddress = maxRows / 4
	// maxLabelBytes bounds the programs and accessor IDs of all rows. Each row that has either also counts labelOverhead bytes.
	maxLabelBytes = 2 << 20
	labelOverhead = 96
	// maxProgramBytes is the length at which a program's name is cut.
	maxProgramBytes = 64
	// evictShare is the inverse of the part of the rows that is dropped at once, so that few insertions pay for a scan.
	// evictPause is the time without further scans after one that found too few rows that are not in use.
	evictShare = 8
	evictPause = time.Second
	// addressBuckets and serviceBuckets are the numbers of counters that addresses and services share by hash.
	addressBuckets = 4096
	serviceBuckets = 1024
	// watchGap is the longest time between two blocking queries of one watch, and between two polls of one series.
	watchGap = 5 * time.Second
	// wakeAfter is how long a blocking query may be behind before a wait makes it return. A change arrives sooner.
	wakeAfter = 500 * time.Millisecond
	// reconnectTime is the longest pause between two attempts of a gRPC client. Its connection and its stream each back
	// off for up to two minutes, plus a fifth of jitter.
	reconnectTime = 5 * time.Minute
	// adviceTime is how long a client is marked for a query with passing=false, which it may have corrected since.
	adviceTime = 10 * time.Minute
	// identifyTimeout bounds the delay that resolving a token adds to a client's first request.
	identifyTimeout = 250 * time.Millisecond
)

// Limits of a server's notes of readers.
const (
	// maxReaders is the number of agents, maxNotesPerReader the number of services of each, and maxNotes their total at 12 bytes each.
	maxReaders        = 32768
	maxNotesPerReader = 1024
	maxNotes          = 1 << 20
	// noteLifetime is how long a finished read is remembered, and sweepInterval how often older ones are removed.
	noteLifetime  = maxDuration
	sweepInterval = 10 * time.Minute
)

// Limits of surveys.
const (
	// maxServiceBytes bounds the name of a service, which must fit into a gossip message.
	maxServiceBytes = 256
	// maxRecheckBytes bounds the encoded names in a question about checks, for the same reason.
	maxRecheckBytes = 700
	// maxSelectorBytes is the longest node name or instance ID in a request.
	maxSelectorBytes = 4096
	// maxDuration bounds each duration of a request.
	maxDuration = time.Hour
	// maxSurveys is the number of lists and waits that a server runs at once.
	maxSurveys = 256
	// asksPerSecond and askBurst pace the gossip messages of all surveys of a server.
	asksPerSecond = 2000
	askBurst      = 100
	// maxPendingQuestions is the number of questions that wait at an agent, and maxResponses the number that it responds
	// to at once. The server repeats a dropped one.
	maxPendingQuestions = 2 * maxSurveys
	maxResponses        = 16
	// maxReportRows is the number of consumers in one agent's report. maxReportBytes also covers a server's readers.
	maxReportRows  = 1000
	maxReportBytes = 4 << 20
	// maxResultRows is the number of consumers in a result, and maxCollectedRows that of all surveys of a server, at up to
	// 300 bytes each. Beyond them, each agent still contributes one consumer that is behind.
	maxResultRows    = 32768
	maxCollectedRows = 2 * maxResultRows
	// maxNamed is the number of available instances, and of unknown agents, in a result.
	maxNamed = 1000

	// roundInterval is the pause between two rounds of a survey, and notesInterval that between two requests for a server's readers.
	roundInterval = 200 * time.Millisecond
	notesInterval = time.Second
	// replyTimeout is how long a round waits after its last question, and deliverTimeout how long an agent tries to deliver a report.
	replyTimeout   = time.Second
	deliverTimeout = 3 * time.Second
	// recheckTimeout is how long a server waits for findings. After a second, its caller would try another server.
	recheckTimeout = 750 * time.Millisecond
	// listRounds is how often a list asks a silent agent. passTimeout bounds a list, and the first pass of a shorter wait.
	listRounds  = 3
	passTimeout = 30 * time.Second
	// viewTimeout is how long a round waits for a leader.
	viewTimeout = 2 * time.Second
	// A server sends a heartbeat every heartbeatInterval. Its caller starts over after heartbeatTimeout without one,
	// or retryPause after an error.
	heartbeatInterval = time.Second
	heartbeatTimeout  = 5 * time.Second
	retryPause        = 500 * time.Millisecond
)
