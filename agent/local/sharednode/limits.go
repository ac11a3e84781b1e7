package sharednode

import "time"

const (
	// heartbeatInterval is the time between two heartbeats of a member. If a member sends no
	// heartbeat for memberTTL, its checks move to the other members. If the leader gets no
	// heartbeat from any member for maxSilence, it pauses the node's TTL and deregistration timers.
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
	// network partition. The pause applies while most of a node's instances are unresponsive,
	// provided that their number is at least minSilent. The pause lasts for at most
	// maxRemovalPause.
	minSilent       = 3
	maxRemovalPause = time.Hour
	// silenceInterval is how often every server tests whether most instances of a shared node are
	// unresponsive, which pauses their deregistration. A new leader uses those tests to tell how
	// long the pause has already lasted, so it can be wrong by this interval.
	silenceInterval = 10 * time.Second

	// maxRuns is the upper limit for the number of checks that execute concurrently. The limit is
	// lower on small hosts: it allows one check for every filesPerRun files that the process may
	// open, and one check for every memoryPerRun bytes of the memory limit. A check really uses
	// about an eighth of memoryPerRun.
	maxRuns      = 8192
	filesPerRun  = 4
	memoryPerRun = 512 << 10
	// Of the capacity for concurrent checks, 1/quickShare is reserved for checks that have just
	// started (the quick lane; see [slots]). A check may use that part for at most quickTime.
	quickShare = 4
	quickTime  = 500 * time.Millisecond
	// longWeight and silentWeight say how many ordinary checks an expensive check counts as, when
	// the concurrency limit is shared among services. longWeight applies if the check's timeout
	// exceeds maxProbeTime. silentWeight applies if the check is already critical because its
	// target does not respond.
	longWeight   = 4
	silentWeight = 16
	// oldestEvery is how often a [lane] starts the check that has waited longest, regardless of its
	// service's load. This ensures that no check waits forever.
	oldestEvery = 2 * quickTime
	// minSlowWait applies to a check that was interrupted because too many slow checks were
	// executing. The check waits for room among the slow checks for its own timeout, but at least
	// for minSlowWait. After that, it is queued like a new check. With a short fixed wait instead,
	// checks of hung targets with long timeouts would restart so often that no other check could
	// start.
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
	// It exceeds memberTTL, so that the leader has time to remove a member that has really failed.
	maxUndecided = 10 * time.Second

	// moveRetry is the time between attempts to move a registration that the servers refused.
	moveRetry = 10 * time.Second
)

// reportSweepInterval is how often the leader discards the recorded updates of TTL checks that no
// longer exist.
const reportSweepInterval = time.Minute

// lostPortTimeout is how long a registration waits for the members that run the checks of its
// address and port; see [Member.askRunners].
const lostPortTimeout = 500 * time.Millisecond
