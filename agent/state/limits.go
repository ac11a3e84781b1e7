package state

import "time"

// Limits of the formats on disk and of what is remembered.
const (
	// MaxHistoryChanges is how many changed rows the history keeps.
	MaxHistoryChanges = 16_384
	// MaxHistoryBytes is how many bytes of changed rows, with what it costs to
	// keep the views between them, the history keeps.
	MaxHistoryBytes = 32 << 20
	// stopPeriod is how long an instance may fail before its removal, and still count as stopped. It is above the
	// usual shutdown period of 30 seconds, and below check.MinDeregisterAfter by a margin for a late sync.
	stopPeriod = 45 * time.Second
	// maxDeletedTokens is how many deleted tokens a server remembers, at eight bytes each.
	maxDeletedTokens = 4096
	// maxRepeatedBytes is how far a transaction's or change stream's response may exceed
	// twice the size of its distinct rows.
	maxRepeatedBytes = 8 << 20
	// maxCopiedTagBytes limits the service tags that one command copies into checks.
	maxCopiedTagBytes = 8 << 20
	// changeOverhead is what a changed row costs beyond its encoded bytes: the
	// path to it that the views before and after do not share. Measured over a
	// million writes.
	changeOverhead = 2 << 10
	// maxRow bounds a row of a snapshot in bytes: well above the largest body
	// that any endpoint takes, and a bound on what a damaged file can allocate.
	maxRow = 64 << 20
	// blockSize is how many bytes of rows share one checksum.
	blockSize = 64 << 10
	// maxOriginField bounds each text of an origin in bytes; longer ones are cut.
	maxOriginField = 255
	// maxKeptBuffer bounds in bytes what an encoder that waits for the next command or
	// answer may hold: room for a service of a thousand instances.
	maxKeptBuffer = 1 << 20
	// internBits is the logarithm of how many values of a kind a reader of rows keeps to
	// share them, and maxInternBytes how long each may be in bytes: names, addresses, tags.
	internBits     = 10
	maxInternBytes = 128
	// maxKeptChecks is how many checks of a registration are read by hand, into memory
	// that is kept for the next one: some 50 KB.
	maxKeptChecks = 64
	// maxHashes is how many state hashes are remembered to be compared: well
	// beyond the history, so that a check of some minutes ago finds its own, at 24
	// bytes each.
	maxHashes = 1 << 16
	// MaxArchiveSize is a sanity limit in bytes on a snapshot file and the state in it.
	// The practical limit is the memory of the servers.
	MaxArchiveSize = 1 << 40
	// MaxArchiveState is the largest state in bytes that servers up to protocol
	// version 5 can save or restore.
	MaxArchiveState = 1 << 30
	// memoryReserve is how many bytes must remain available while a snapshot file is
	// loaded. It is checked after every memoryCheckBytes of rows, each of which counts
	// rowOverhead extra for its tree nodes.
	memoryReserve    = 64 << 20
	memoryCheckBytes = 1 << 20
	rowOverhead      = 512
	// indexEntryBytes is the memory of an entry in a map without its key, and parsedRuleBytes that of
	// an ACL rule without its name. TestEstimateAgreesWithTheHeap checks both.
	indexEntryBytes = 152
	parsedRuleBytes = 48
	// A command may add growthSlack bytes without counting as growth, such as a longer address, and
	// checkSlack more for each check that it writes.
	growthSlack = 64
	checkSlack  = 16 << 10
	// Full servers accept new checks until an instance or node has freeChecks of them, and keep
	// fullOutputBytes of a check's output, which is the agents' default.
	freeChecks      = 8
	fullOutputBytes = 4 << 10
	// minSpillBytes is the size from which a part of a restore is kept in a file.
	minSpillBytes = 64 << 10
	// maxRowValues limits the msgpack values in one row of a snapshot file, because each
	// grows when decoded. A request body of 1 MiB holds at most half as many.
	maxRowValues = 1 << 20
	// maxArchiveMeta bounds meta.json of an archive in bytes: room for thousands of
	// servers.
	maxArchiveMeta = 1 << 20
	// maxArchiveSums bounds SHA256SUMS of an archive in bytes: two lines.
	maxArchiveSums = 4 << 10
	// maxArchiveTail bounds in bytes what may stand behind the last file of an
	// archive: a tar is filled up to whole records, of 10 KiB by most programs.
	maxArchiveTail = 64 << 10
	// maxFirstRows is how many entries are made room for before they were seen: a damaged
	// length costs no more.
	maxFirstRows = 1024
	// MaxWhyChanges is how many changes of one instance are told: those of an
	// evening, in a list that can be read.
	MaxWhyChanges = 20
	// MaxWhyGone is how many instances that are gone are told of a service, so that
	// one whose instances come and go all day has an answer of bounded size.
	MaxWhyGone = 20
	// MaxWhyText is how long a text in a change is, in bytes: what a check said, or
	// the tags before and after.
	MaxWhyText = 512
	// maxWhySameAddress is how many other instances at its address are listed for an instance.
	maxWhySameAddress = 4
	// historyChunk is how many steps are taken out of the history at once: while
	// they are, no command is applied.
	historyChunk = 256
)

// Limits of the results that are kept for repeated writes. The age is well above the default
// rpc_hold_timeout, and the bytes suffice for about 65,000 plain writes.
const (
	maxRecentAge         = time.Minute
	maxRecentBytes       = 8 << 20
	maxRecentResultBytes = 1 << 20
)
