package audit

import "time"

const (
	// maxQueueBytes limits the records that wait for the disk. Later ones are counted as lost.
	maxQueueBytes = 8 << 20
	// maxKeptBytes is the largest buffer that is reused.
	maxKeptBytes = 256 << 10
	// usualLineBytes is the size of the buffer on the stack in which a record is encoded.
	usualLineBytes = 512
	// maxNameBytes is the length at which the name of an object is cut.
	maxNameBytes = 1024
	// maxObjects is the number of objects or grants in one line. A larger transaction or policy takes several lines.
	maxObjects = 128

	// quickLookup is how long a request waits for the accessor ID of its token. The lookup is then repeated
	// in the background for up to slowLookup, by at most maxLookups goroutines.
	quickLookup = 20 * time.Millisecond
	slowLookup  = 5 * time.Second
	maxLookups  = 256

	// writeInterval is the least time between two writes, which lets records share a system call.
	writeInterval = 10 * time.Millisecond
	// retryInterval is the time between two attempts to record a loss.
	retryInterval = time.Second
	// warnInterval is the least time between two log lines about losses.
	warnInterval = time.Minute
	// closeTimeout is how long a stopping agent waits for a disk that hangs.
	closeTimeout = 2 * time.Second
)
