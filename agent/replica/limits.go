package replica

import "time"

const (
	// maxAnswers and maxAnswerBytes bound the result cache. The size includes the rows: a current
	// result shares them with the state, but an outdated one keeps them alive. One result may take a
	// quarter, which is about 80,000 checks.
	maxAnswers     = 8192
	maxAnswerBytes = 256 << 20
	// maxAnswerKey is the longest cache key in bytes. Clients choose the tags and metadata in it.
	maxAnswerKey = 1 << 10
	// maxSteps and maxStepBytes bound the differences that a topic keeps for subscribers that are behind. The
	// latest one may be larger.
	maxSteps     = 16
	maxStepBytes = 64 << 10
	// A result keeps that many for every stepEntries entries, up to maxStepFactor times, because its readers are
	// slower and sending it again costs more.
	stepEntries   = 1000
	maxStepFactor = 8
	// maxWholeBytes bounds the cache of whole results for new subscribers, and maxRetiredBytes that of results
	// without subscribers.
	maxWholeBytes   = 32 << 20
	maxRetiredBytes = 32 << 20
	// These count against the memory for clients: a query in a subscription, a topic with its goroutine,
	// and one service entry of a topic.
	followerBytes   = 256
	goroutineBytes  = 4 << 10
	topicEntryBytes = 128
	// reauthorizeInterval is the time after which a subscription's next request authorizes all its queries again.
	// That finds a revoked token whose prepared query runs with another token.
	reauthorizeInterval = time.Minute
	// retryPause is the delay between attempts to find a leader.
	retryPause = 50 * time.Millisecond
	// storedDelay is how long a starting server waits for a leader before it serves its disk. It looks for one
	// every storedInterval.
	storedDelay    = 3 * time.Second
	storedInterval = 250 * time.Millisecond
	// commitIndexTimeout is the timeout for fetching the leader's commit index.
	commitIndexTimeout = 2 * time.Second
	// lagInterval is the time between two samples of the leader's commit index, and between two checks of the lag.
	lagInterval = 250 * time.Millisecond
	// maxCommitSamples bounds the samples that are not applied yet. Beyond it, the lag is overestimated.
	maxCommitSamples = 256
	// behindChecks is how many checks in a row must find a follower lagging before it counts as behind.
	behindChecks = 6
	// memoryInterval is how often the leader reads the memory limits and its heap size.
	memoryInterval = 100 * time.Millisecond
	// collectInterval is the minimum time between the collections that a full heap forces.
	collectInterval = 5 * time.Second
	// The history takes at most 1/historyShare of the memory limit. Tombstones may exceed the room for
	// data by 1/tombstoneShare of the ceiling, so that each early removal covers many.
	historyShare   = 16
	tombstoneShare = 16
	// oversizedPercent of the ceiling is more than the writes in flight can reach.
	oversizedPercent = 105
	// entryGrowth is how much more memory than its log entry a write is assumed to need.
	entryGrowth = 8
	// rateLogInterval is the minimum time between rate limit warnings.
	rateLogInterval = 10 * time.Second
)
