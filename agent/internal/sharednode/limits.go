package sharednode

import "time"

const (
	// heartbeatInterval is the time between two heartbeats of a member. If a member sends no
	// heartbeat for memberTTL, its checks move to the other members. If no member sends one for
	// maxSilence, the leader pauses the node's TTL and removal timers.
	heartbeatInterval = time.Second
	memberTTL         = 6 * time.Second
	maxSilence        = 1500 * time.Millisecond
	// leaderTimeout is the timeout for a heartbeat, and for testing whether this member is in
	// contact with a quorum.
	leaderTimeout = 3 * time.Second
	// writeTimeout is the timeout for a member's background writes, such as check results.
	// retryPause is the pause before a failed write is retried.
	writeTimeout = 10 * time.Second
	retryPause   = 500 * time.Millisecond
	// gatherTime is a short delay that lets changes in quick succession be handled in one pass, or
	// written in one Raft log entry.
	gatherTime = 50 * time.Millisecond
	// firstRun is the time within which a member first runs a check that is new or was reassigned
	// to it.
	firstRun = 3 * time.Second

	// minSilent and maxRemovalPause limit the pause of automatic deregistrations during a suspected
	// network partition. The pause applies while most of a node's instances, and at least
	// minSilent, are unresponsive. It lasts for at most maxRemovalPause.
	minSilent       = 3
	maxRemovalPause = time.Hour
	// silenceInterval is how often every server tests whether most instances are unresponsive. A
	// new leader therefore knows the duration of a pause with this precision.
	silenceInterval = 10 * time.Second

	// maxRuns is the upper limit for concurrent runs of checks. The limit is lower on small hosts:
	// one run for every filesPerRun of the limit of open files, and one run for every memoryPerRun
	// bytes of the memory limit. A run needs about an eighth of memoryPerRun.
	maxRuns      = 8192
	filesPerRun  = 4
	memoryPerRun = 512 << 10
	// The quick lane, in which every run of a check starts, has 1/quickShare of the slots. A run
	// must leave that lane after quickTime.
	quickShare = 4
	quickTime  = 500 * time.Millisecond
	// longWeight and silentWeight are the weights of expensive runs in their service's load, where
	// an ordinary run has weight 1. longWeight applies if the check's timeout exceeds maxProbeTime.
	// silentWeight applies if the check is already critical because its target does not respond.
	longWeight   = 4
	silentWeight = 16
	// oldestEvery is how often a lane gives a slot to the run that has waited longest, regardless
	// of load. This ensures that no run waits forever.
	oldestEvery = 2 * quickTime
	// minSlowWait is the minimum time that an interrupted run waits for the slow lane before it
	// starts over in the quick lane. If the check's timeout is longer, the run waits for that long
	// instead.
	minSlowWait = 3 * time.Second

	// interfacesAge is how long the list of this host's addresses is cached.
	interfacesAge = 10 * time.Second
	// maxTimer caps the duration of a timer, so that computing its deadline cannot overflow.
	maxTimer = 100 * 365 * 24 * time.Hour

	// maxBatch and maxBatchBytes limit the number and total size of the check results in one Raft
	// log entry. A single result may exceed maxBatchBytes.
	maxBatch      = 256
	maxBatchBytes = 256 << 10
	// maxDeferredBytes limits the total size of the changed check outputs that wait to be written
	// at the next check_update_interval. Further outputs are dropped.
	maxDeferredBytes = 32 << 20

	// maxProbeTime is the maximum timeout for a check that a member runs on behalf of another
	// member. probeMargin is the extra time allowed for the RPC.
	maxProbeTime = 30 * time.Second
	probeMargin  = 2 * time.Second
	// maxUndecided is how long a member waits for unresponsive members to confirm a failed check.
	// It exceeds memberTTL, so a member that has really failed is removed before then.
	maxUndecided = 10 * time.Second

	// moveRetry is the time between attempts to move a registration that the servers refused.
	moveRetry = 10 * time.Second
)

// reportSweepInterval is how often the leader discards the recorded updates of TTL checks that no
// longer exist.
const reportSweepInterval = time.Minute
