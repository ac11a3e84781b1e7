package imports

const (
	// MaxBatchBytes bounds the names, values and ACLs of one command, and so the size of one item.
	MaxBatchBytes = 10 << 20
	// MaxBatchItems bounds the items of one command, because other writes wait for it.
	MaxBatchItems = 1024
	// MaxPosition bounds revisions and zxids, so that the counters cannot overflow.
	MaxPosition = 1 << 62

	// maxID bounds the identifiers of a source and a run, in bytes.
	maxID = 64
	// maxPageItems and maxPageBytes bound the items that one query hashes.
	maxPageItems = 10_000
	maxPageBytes = 16 << 20
)
