package consensus

import (
	"time"

	"github.com/muster-sd/muster/agent/consensus/internal/storage"
)

const (
	// BaseTimeout is the heartbeat timeout and the election timeout at
	// multiplier 1. A failover takes 1.1 to 1.5 times the timeout.
	BaseTimeout = 500 * time.Millisecond

	// MinMultiplier and MaxMultiplier bound what BaseTimeout is multiplied
	// by, and DefaultMultiplier is taken when none is given.
	MinMultiplier     = 1
	MaxMultiplier     = 10
	DefaultMultiplier = 2

	// DefaultSnapshotThreshold is how many entries the log must have grown by
	// before a snapshot is taken.
	DefaultSnapshotThreshold = 16384

	// DefaultSnapshotInterval is how often that is looked at: Raft waits
	// between once and twice as long, so about every 30 s.
	DefaultSnapshotInterval = 20 * time.Second

	// DefaultTrailingLogs is how many entries are kept behind a snapshot, for
	// followers that lag a little.
	DefaultTrailingLogs = 10240

	// RetainedSnapshots is how many snapshots are kept, unless disk space is low.
	RetainedSnapshots = storage.RetainedSnapshots

	// MaxCommandBytes is the size of the largest command. It is sent to a follower
	// as a whole, within the deadline for its size.
	MaxCommandBytes = 16 << 20

	// MaxInFlight and MaxInFlightBytes bound the commands that are between
	// Apply and their answer. Each costs a goroutine, and its bytes.
	MaxInFlight      = 4096
	MaxInFlightBytes = 64 << 20

	// QueueTimeout is how long a command waits for its place in flight, and
	// then again for Raft to take it.
	QueueTimeout = 5 * time.Second

	// ApplyTimeout is how long Apply waits for its answer once the command has
	// its place, and how long a change of membership may take. Past it the
	// outcome is not known.
	ApplyTimeout = 30 * time.Second

	// VerifyTimeout is how long Verify waits. A leader that reaches no quorum
	// steps down long before, when its lease ends.
	VerifyTimeout = 10 * time.Second

	// DrainTimeout is how long Stop waits for the answers of calls under way,
	// and then again for Raft to end. Both take milliseconds unless a disk or
	// a quorum is gone.
	DrainTimeout = 5 * time.Second

	// LockTimeout is how long Open waits for another process to let go of the
	// log.
	LockTimeout = storage.LockTimeout

	// DefaultReserve is how many bytes of the log's file system are kept for
	// Raft's own records, such as votes, the first entries of a leader and
	// snapshots: commands are refused before they would touch it. Of a small
	// file system it is a quarter at most.
	DefaultReserve = 64 << 20

	// The byte limits of the log are checked every compactInterval, and after every
	// compactCheckBytes of applied entries. After a failure the interval doubles up to
	// maxCompactBackoff, because a snapshot that does not fit briefly fills the disk.
	compactInterval   = time.Second
	compactCheckBytes = 1 << 20
	maxCompactBackoff = 30 * time.Second

	// HangLimit is how old a call into a store may get before the disk counts
	// as hung, and the server as not leading.
	HangLimit = 2 * time.Second

	// storeRetry is the pause before a term or a vote that could not be stored
	// is stored again, and failureLogInterval the one between two lines of the log
	// about that.
	storeRetry         = 500 * time.Millisecond
	failureLogInterval = 10 * time.Second

	// replayPollInterval is how often a server that starts is asked whether it has applied what
	// was stored.
	replayPollInterval = time.Second

	// transportTimeout bounds one piece of a call between servers: the writing of
	// chunkBytes, the reading of whatever comes next, and the answer to a small call.
	transportTimeout = 10 * time.Second
	chunkBytes       = 256 << 10

	// The answer to a large call may take longer. slowLink and slowDisk are the bytes
	// that the slowest network and the slowest server take in a second, and
	// socketBytes is how much the kernels of both may hold on the way.
	slowLink    = 256 << 10
	slowDisk    = 1 << 20
	socketBytes = 8 << 20

	// busyTimeout is how long a call of another server waits for Raft's main loop
	// when one before it has waited in vain for transportTimeout.
	busyTimeout = time.Second

	// batchBytes is from how many bytes on entries are sent to a follower in more than
	// one call. Each call has to arrive, and be stored, before its deadline: else a
	// slow follower is sent the same entries for ever.
	batchBytes = 1 << 20

	// slowSync is the sync time above which a leader sends entries before it has stored them. On faster disks, the
	// second message costs more than it saves. earlyEntries is how far a follower may be behind to get them.
	slowSync     = time.Millisecond
	earlyEntries = 256

	// dialTimeout bounds one dial between servers, and so also how long a
	// dial to nowhere can hold up Stop.
	dialTimeout = 3 * time.Second

	// pooledConnections is how many idle connections are kept for each server.
	pooledConnections = 5

	// nudge is how much the timeouts are raised, and lowered again, to make
	// Raft look at them at once.
	nudge = time.Millisecond

	// leasePart and leaseWhole are the part of the timeout for which a leader
	// that a quorum has answered counts on it: what is left is for clocks that
	// run at different speeds.
	leasePart, leaseWhole = 9, 10

	// commitTimeout is how often a leader tells idle followers how far the log
	// is committed, at the least, whether there is news or not: with two followers
	// that is some hundredth of a core. News are told at once.
	commitTimeout = 50 * time.Millisecond

	// redialInterval is between two tries to reach a server that entries are for.
	redialInterval = 100 * time.Millisecond
	// maxStoreBackoff is the longest pause before entries are sent again to a follower that could
	// not store them.
	maxStoreBackoff = time.Second

	// commitPause is the least time between two such calls about news, so that
	// one client who writes one key after the other does not double what a write
	// costs. commitPollInterval is how soon after an answer Raft is asked again what that
	// made committed, and commitPolls how often.
	commitPause        = 5 * time.Millisecond
	commitPollInterval = time.Millisecond
	commitPolls        = 10

	// electionSpread is the part of the timeout, one in so many, over which
	// servers that have lost their leader at once spread their elections.
	electionSpread = 5

	// electionTries is how often a server stands for election sooner than Raft
	// by itself would, when it has lost its leader.
	electionTries = 3

	// heartbeatTries is how often a heartbeat is sent at most, each time on
	// another connection, until it is answered; heartbeatRetryDivisor is the part of
	// the timeout, one in so many, that passes between. After the last,
	// heartbeatFinalWait times the timeout is waited.
	heartbeatTries        = 4
	heartbeatRetryDivisor = 5
	heartbeatFinalWait    = 4

	// leaseStep is the least time between two renewals of the lease by entries, which keeps their
	// cost off most writes.
	leaseStep = 10 * time.Millisecond

	// suspendLimit is how far the wall clock may gain on the monotonic clock before the leader
	// assumes that its machine was suspended. It is below the lease's margin for clock drift.
	suspendLimit = 20 * time.Millisecond

	// changeBarrierInterval is how long a change of membership waits before something more
	// is put into the log behind it.
	changeBarrierInterval = 250 * time.Millisecond

	// transferTries is how many servers a leader asks to take over.
	transferTries = 2

	// catchUpLimit is how long a leader waits until the server that is to take
	// over has the whole log. For as long as that writes may wait, which is less
	// than QueueTimeout. catchUpPause is between two looks.
	catchUpLimit = time.Second
	catchUpPause = 5 * time.Millisecond

	// appliedPollInterval is how often a wait for entries looks for those that the state
	// machine is not told of.
	appliedPollInterval = 5 * time.Millisecond
)
