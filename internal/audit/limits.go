package audit

import "time"

const (
	// maxQueueBytes limits the total size of the records that wait to be written. Once they have
	// reached this size, further records are dropped and counted as lost.
	maxQueueBytes = 8 << 20
	// maxKeptBytes is the capacity of the largest write buffer that is kept for reuse.
	maxKeptBytes = 256 << 10
	// usualLineBytes is the size of the buffer on the stack in which a record is encoded.
	usualLineBytes = 512
	// maxNameBytes is the length at which an object's name is truncated in a record.
	maxNameBytes = 1024
	// maxObjects is the maximum number of objects or grants in one line. A larger transaction or
	// policy is split across several lines.
	maxObjects = 128

	// quickLookup is how long a request waits for the lookup of its token's accessor ID. If that is
	// not enough, the lookup is repeated in the background with the timeout slowLookup. At most
	// maxLookups background lookups run at once.
	quickLookup = 20 * time.Millisecond
	slowLookup  = 5 * time.Second
	maxLookups  = 256

	// writeInterval is the minimum time between two writes to the file, so that several records can
	// share a system call.
	writeInterval = 10 * time.Millisecond
	// retryInterval is the time between attempts to write the line that reports lost records.
	retryInterval = time.Second
	// warnInterval is the minimum time between two messages in the agent's log about lost audit
	// records.
	warnInterval = time.Minute
	// closeTimeout is how long [Log.Close] waits for the last records to be written, in case the
	// disk hangs.
	closeTimeout = 2 * time.Second
)
