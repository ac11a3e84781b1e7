package migratecmd

import "time"

const (
	// concurrency is the number of parallel requests to one side, apart from blocking queries.
	concurrency = 8
	// A batch is one Raft entry, which delays all other writes. The limits on its edits and JSON
	// elements are below those of the HTTP API. A larger edit is sent alone.
	maxBatchBytes    = 512 << 10
	maxBatchEdits    = 2000
	maxBatchElements = 30000
	// maxNamed limits the objects that one error message names.
	maxNamed = 20

	// passInterval is the minimum time between the starts of two passes. At twice this interval,
	// -follow retries errors and reads what has no blocking query: the members and the status.
	passInterval = time.Second
	// probeTimeout limits the first request of each pass of -follow, so that it retries a host that
	// does not respond.
	probeTimeout = 4 * time.Second
	// watchWait is the wait time of blocking queries.
	watchWait = 5 * time.Minute
	// verifyWindow is how long a difference must persist for -verify to fail. It is the lag that
	// -follow may have.
	verifyWindow = 5 * time.Second
	// pruneTimeout is how long a pass waits for a leader to deregister a removed member, checking
	// every pruneInterval. The next pass continues otherwise.
	pruneTimeout  = 3 * time.Second
	pruneInterval = 50 * time.Millisecond
)
