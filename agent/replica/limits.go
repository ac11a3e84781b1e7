package replica

import "time"

const (
	// maxAnswers and maxAnswerBytes bound the result cache. A result's size includes its rows,
	// because an outdated result keeps them in memory, although a current one shares them with the
	// state. One result may take a quarter of the cache, which is enough for about 80,000 checks.
	maxAnswers     = 8192
	maxAnswerBytes = 256 << 20
	// maxAnswerKey is the length in bytes of the longest cache key. It needs a limit because a key
	// contains tags and metadata that clients choose.
	maxAnswerKey = 1 << 10
	// maxSteps and maxStepBytes bound the number and the total size of the recent differences that
	// a [topic] keeps for subscribers that are behind. The latest difference is kept even if it is
	// larger.
	maxSteps     = 16
	maxStepBytes = 64 << 10
	// maxSteps and maxStepBytes grow with the size of a result: they are multiplied by its number
	// of entries divided by stepEntries, but by at most maxStepFactor. The readers of a large
	// result are slower, and sending the whole result again costs more.
	stepEntries   = 1000
	maxStepFactor = 8
	// maxWholeBytes bounds the cache of complete encoded results, which new subscribers need.
	// maxRetiredBytes bounds the cache of results that have lost their last subscriber.
	maxWholeBytes   = 32 << 20
	maxRetiredBytes = 32 << 20
	// Estimated sizes that are charged to the memory budget for clients. followerBytes is for one
	// query in a subscription, goroutineBytes for a topic with its goroutine, and topicEntryBytes
	// for each service entry in a topic's result.
	followerBytes   = 256
	goroutineBytes  = 4 << 10
	topicEntryBytes = 128
	// reauthorizeInterval is how often all queries of a subscription are authorized again, which
	// happens at the subscription's next request. Most changes of permissions are noticed at once.
	// The exception is a prepared query that runs with its own stored token, where nothing else
	// reports that the caller's token was revoked.
	reauthorizeInterval = time.Minute
	// retryPause is the delay between attempts to find a leader.
	retryPause = 50 * time.Millisecond
	// storedDelay is how long a starting server waits for a leader before it serves discovery reads
	// from the data on its disk. storedInterval is how often it checks for a leader.
	storedDelay    = 3 * time.Second
	storedInterval = 250 * time.Millisecond
	// commitIndexTimeout is the timeout for fetching the leader's commit index.
	commitIndexTimeout = 2 * time.Second
	// lagInterval is the time between two samples of the leader's commit index, and between two checks of the lag.
	lagInterval = 250 * time.Millisecond
	// maxCommitSamples bounds the samples of the leader's commit index that this server has not
	// applied yet. If there are more, the lag is overestimated.
	maxCommitSamples = 256
	// behindChecks is how many checks in a row must find a follower lagging before it counts as behind.
	behindChecks = 6
	// memoryInterval is how often the leader reads the memory limits and its heap size.
	memoryInterval = 100 * time.Millisecond
	// collectInterval is the minimum time between two garbage collections that are forced because
	// the heap is full.
	collectInterval = 5 * time.Second
	// The history of past views may take at most 1/historyShare of the memory limit.
	//
	// KV tombstones are removed early only when they take more than 1/tombstoneShare of the data
	// size limit, and more than the remaining free space. Each early removal therefore frees many
	// of them.
	historyShare   = 16
	tombstoneShare = 16
	// oversizedPercent is the percentage of the data size limit above which data counts as
	// oversized. Writes in flight cannot overshoot the limit by that much.
	oversizedPercent = 105
	// entryGrowth estimates the memory that a write adds, as a multiple of the size of its log
	// entry.
	entryGrowth = 8
	// smallBatch is the need of memory up to which a batch is never refused.
	smallBatch = 16 << 20
	// While a server stores and applies a batch, it needs batchCopies times the size of the entry, and
	// batchValueBytes for each value that it writes. Both include garbage, and were measured under RLIMIT_DATA.
	batchCopies     = 6
	batchValueBytes = 2500
	// rateLogInterval is the minimum time between rate limit warnings.
	rateLogInterval = 10 * time.Second
)
