package imports

const (
	// MaxBatchBytes limits the total size of the names, values and ACLs in one import command. It
	// therefore also limits the size of a single item.
	MaxBatchBytes = 10 << 20
	// MaxBatchItems limits the number of items in one import command, because all other writes wait
	// while the command is applied.
	MaxBatchItems = 1024
	// MaxPosition bounds revisions and zxids, so that the counters cannot overflow.
	MaxPosition = 1 << 62

	// maxID limits the length of [State.Source] and [State.Run], in bytes.
	maxID = 64
	// maxPageItems and maxPageBytes limit the number and the total size of the items that one query
	// hashes for a [Page].
	maxPageItems = 10_000
	maxPageBytes = 16 << 20
)
