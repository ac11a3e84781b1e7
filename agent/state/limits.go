package state

import "time"

// Limits of the stored formats, and of the data that is kept in memory.
const (
	// MaxHistoryChanges is how many changed rows the history keeps.
	MaxHistoryChanges = 16_384
	// MaxHistoryBytes limits the memory of the history: the changed rows, plus the overhead of
	// retaining a view for each change.
	MaxHistoryBytes = 32 << 20
	// stopPeriod distinguishes a graceful stop from a failure: an instance that is deregistered
	// within this time after its check began to fail counts as stopped. It is longer than the usual
	// shutdown period of 30 seconds. It is shorter than check.MinDeregisterAfter, with a margin for
	// a late sync.
	stopPeriod = 45 * time.Second
	// maxRepeatedBytes is how far a transaction's or change stream's response may exceed
	// twice the size of its distinct rows.
	maxRepeatedBytes = 8 << 20
	// maxCopiedTagBytes limits the service tags that one command copies into checks.
	maxCopiedTagBytes = 8 << 20
	// changeOverhead is the memory that the history needs for a changed row in addition to its
	// encoded size. It covers the tree nodes on the path to the row, which the old and the new view
	// do not share. The value was measured over a million writes.
	changeOverhead = 2 << 10
	// maxRow is the maximum size of a row in a snapshot, in bytes. It is well above the largest
	// request body of any endpoint, and limits how much memory a damaged file can make the reader
	// allocate.
	maxRow = 64 << 20
	// blockSize is the number of bytes of rows in a snapshot that share one checksum.
	blockSize = 64 << 10
	// maxOriginField is the maximum length in bytes of each field of a log entry's [mvcc.Origin].
	// Longer strings are truncated.
	maxOriginField = 255
	// maxKeptBuffer is the largest buffer, in bytes, that an encoder or decoder may retain when it
	// returns to its pool. It is enough for the response for a service with a thousand instances.
	maxKeptBuffer = 1 << 20
	// streamBufferBytes is the size of each of the two buffers with which a response is streamed. A
	// server has these buffers for every response that it is sending.
	streamBufferBytes = 8 << 10
	// maxHashes is the number of state hashes that a server retains, at 24 bytes each. They reach
	// much further back than the history, so that a [CheckHash] from several minutes ago can still
	// be compared.
	maxHashes = 1 << 16
	// MaxSnapshotFileSize is a sanity limit in bytes on a snapshot file and the state in it.
	// The practical limit is the memory of the servers.
	MaxSnapshotFileSize = 1 << 40
	// memoryReserve is how many bytes of memory must remain available while a snapshot file is
	// loaded. The reserve is checked after every memoryCheckBytes of rows. Each row counts with its
	// encoded size plus rowOverhead, which stands for its tree nodes.
	memoryReserve    = 64 << 20
	memoryCheckBytes = 1 << 20
	rowOverhead      = 512
	// indexEntryBytes is the memory of one entry in an [mvcc.Map], excluding its key.
	// parsedRuleBytes is the memory of one parsed ACL rule, excluding its name.
	// TestEstimateAgreesWithTheHeap checks both.
	indexEntryBytes = 152
	parsedRuleBytes = 48
	// When the servers' memory is full, a command may still add growthSlack bytes, for example for
	// a longer address. It may add another checkSlack bytes for each check that it writes.
	growthSlack = 64
	checkSlack  = 16 << 10
	// When the servers' memory is full, they still accept new checks until an instance or node has
	// freeChecks of them. They truncate a check's output to fullOutputBytes, which is the agents'
	// default limit.
	freeChecks      = 8
	fullOutputBytes = 4 << 10
	// minSpillBytes is the minimum size of a [RestorePart] whose data is moved to a temporary file.
	minSpillBytes = 64 << 10
	// maxRowValues limits the number of msgpack values in one row of a snapshot file, because each
	// value takes more memory once it is decoded. A request body of 1 MiB holds at most half as
	// many.
	maxRowValues = 1 << 20
	// maxArchiveMeta is the maximum size of meta.json in a snapshot file, in bytes. It is enough to
	// list thousands of servers.
	maxArchiveMeta = 1 << 20
	// maxArchiveSums is the maximum size of SHA256SUMS in a snapshot file, in bytes. The file has
	// two lines.
	maxArchiveSums = 4 << 10
	// maxArchiveTail is the maximum number of bytes that may follow the last file in a snapshot
	// file's tar archive. Most tar programs pad an archive to a multiple of 10 KiB.
	maxArchiveTail = 64 << 10
	// MaxWhyChanges is the maximum number of changes that a [Why] query returns for one instance.
	// It covers a few hours of changes in a list that is short enough to read.
	MaxWhyChanges = 20
	// MaxWhyGone is the maximum number of removed instances that a [Why] query returns. It bounds
	// the response for a service whose instances are constantly replaced.
	MaxWhyGone = 20
	// MaxWhyText is the length in bytes at which strings in an [InstanceChange] are truncated, such
	// as a check's output or a list of tags.
	MaxWhyText = 512
	// maxWhySameAddress is the maximum length of [Reason.SameAddress].
	maxWhySameAddress = 4
	// historyChunk is the number of records that a reader copies from the history at a time. It is
	// limited because no command can be applied while the reader holds the history's lock.
	historyChunk = 256
)

// Limits of [recentResults], which keeps the results of writes in case they are retried.
// maxRecentAge is well above the default rpc_hold_timeout, and maxRecentBytes suffices for about
// 65,000 plain writes.
const (
	maxRecentAge         = time.Minute
	maxRecentBytes       = 8 << 20
	maxRecentResultBytes = 1 << 20
)
