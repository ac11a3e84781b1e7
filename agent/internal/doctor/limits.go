package doctor

import "time"

const (
	// probeTimeout bounds each of the probes of an examination, which run concurrently.
	probeTimeout = 3 * time.Second
	// callTimeout is how long a client agent waits for a server's examination before it makes its own.
	callTimeout = probeTimeout + 2*time.Second
	// rebroadcastInterval is the time between two broadcasts of a survey, which gossip may lose.
	rebroadcastInterval = time.Second
	// tokenTimeout bounds the resolution of each of an agent's own tokens.
	tokenTimeout = 500 * time.Millisecond
	// relayTimeout bounds the delivery of a report to another server. It ends before the client agent
	// would take its own server for slow.
	relayTimeout = 750 * time.Millisecond
	// maxPendingSurveys is the number of surveys that may wait for this agent's report, and the number
	// to which it responds at once.
	maxPendingSurveys = 16

	// maxReportBytes limits the encoded report of one agent, and maxRejected the rejected
	// registrations that it lists.
	maxReportBytes = 64 << 10
	maxRejected    = 10
	// maxTextRunes is the length at which names and errors in a report are cut.
	maxTextRunes = 256
	// maxPerCheck is the number of findings of one check that are listed. The others are counted.
	maxPerCheck = 50
	// maxNames is the number of nodes that one sentence names.
	maxNames = 5

	// maxLeaderSilence is how recently a follower must have heard from its leader to vouch for it.
	maxLeaderSilence = time.Second
	// maxSkew is the largest difference between clocks that is not reported.
	maxSkew = 2 * time.Second
	// fullPercent is the use of a memory limit or quota from which it is reported.
	fullPercent = 90
)
