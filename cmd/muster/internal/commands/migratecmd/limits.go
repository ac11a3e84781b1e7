package migratecmd

import "time"

const (
	// concurrency is the number of parallel requests to one cluster, not counting blocking queries.
	concurrency = 8
	// These constants limit an import batch. A batch is one Raft log entry, so a large batch delays
	// all other writes. The limits on edits and JSON elements are below those of the HTTP API. A
	// single edit that exceeds a limit is sent in its own batch.
	maxBatchBytes    = 512 << 10
	maxBatchEdits    = 2000
	maxBatchElements = 30000
	// maxNamed limits the objects that one error message names.
	maxNamed = 20

	// passInterval is the minimum time between the starts of two passes. Even without changes,
	// -follow runs a pass after twice this interval. That pass retries errors, and polls the member
	// lists and the migration status, which have no blocking queries.
	passInterval = time.Second
	// probeTimeout limits the first request of each pass of -follow, so that it retries a host that
	// does not respond.
	probeTimeout = 4 * time.Second
	// watchWait is the wait time of blocking queries.
	watchWait = 5 * time.Minute
	// verifyWindow is how long a difference must persist for -verify to fail. It allows for the
	// time that a concurrent -follow needs to copy a change.
	verifyWindow = 5 * time.Second
	// pruneTimeout is how long a pass waits for the leader to deregister a removed member. The pass
	// checks every pruneInterval. After a timeout, the next pass tries again.
	pruneTimeout  = 3 * time.Second
	pruneInterval = 50 * time.Millisecond
)
