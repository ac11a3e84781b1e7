package sharednode

import "time"

const (
	// heartbeatInterval is the time between a member's heartbeats. After memberTTL without one, its checks move to
	// the other members. After maxSilence without one from any member, the node's timers stand still.
	heartbeatInterval = time.Second
	memberTTL         = 6 * time.Second
	maxSilence        = 1500 * time.Millisecond
	// leaderTimeout limits a heartbeat, and the test of whether this member is in contact with a quorum.
	leaderTimeout = 3 * time.Second
	// writeTimeout limits the other writes that no caller waits for, and retryPause separates their attempts.
	writeTimeout = 10 * time.Second
	retryPause   = 500 * time.Millisecond
	// gatherTime lets close changes share one pass or one log entry.
	gatherTime = 50 * time.Millisecond
	// firstRun is the time within which a new or moved check first runs.
	firstRun = 3 * time.Second

	// Removal timers stand still while most instances, and at least minSilent, are silent, for at most maxRemovalPause.
	minSilent       = 3
	maxRemovalPause = time.Hour
	// silenceInterval is the precision with which a new leader knows how long that has lasted.
	silenceInterval = 10 * time.Second

	// maxRuns limits the concurrent runs of checks. So do one run for every filesPerRun files that may be open, and one
	// for every memoryPerRun bytes of the memory limit, of which a run needs about an eighth.
	maxRuns      = 8192
	filesPerRun  = 4
	memoryPerRun = 512 << 10
	// The quick lane has 1/quickShare of the slots, and a run stays there for at most quickTime.
	quickShare = 4
	quickTime  = 500 * time.Millisecond
	// A run counts longWeight times towards its service's load if its timeout exceeds maxProbeTime, and silentWeight
	// times if its check is already critical for lack of a response.
	longWeight   = 4
	silentWeight = 16
	// Once per oldestEvery, a slot goes to the run that has waited longest, so that none waits forever.
	oldestEvery = 2 * quickTime
	// An interrupted run returns to the quick lane after its timeout, but no sooner than minSlowWait.
	minSlowWait = 3 * time.Second

	// interfacesAge is how long the list of this host's addresses is cached.
	interfacesAge = 10 * time.Second
	// maxTimer keeps deadlines from overflowing.
	maxTimer = 100 * 365 * 24 * time.Hour

	// maxBatch and maxBatchBytes limit the results in one log entry. A single result may be larger.
	maxBatch      = 256
	maxBatchBytes = 256 << 10
	// maxDeferredBytes limits the outputs that wait for check_update_interval. Further ones are dropped.
	maxDeferredBytes = 32 << 20

	// maxProbeTime limits a run on behalf of another member, and probeMargin is added for the RPC.
	maxProbeTime = 30 * time.Second
	probeMargin  = 2 * time.Second
	// maxUndecided is how long a failure waits for members that do not respond. A failed one is gone before that.
	maxUndecided = 10 * time.Second

	// moveRetry is the time between attempts to move a registration that the servers refused.
	moveRetry = 10 * time.Second
)

// reportSweepInterval is how long the leader may remember the last update of a TTL check that no longer exists.
const reportSweepInterval = time.Minute
