package kvcmd

const (
	// maxDepth is the maximum number of names in the path of a file below the directory, and
	// maxNameBytes is the longest name that common file systems allow.
	maxDepth     = 64
	maxNameBytes = 255
	// importBatchKeys and importBatchBytes are the sizes at which an import sends the keys that it has
	// collected. They are well below the agent's limits, so that a batch delays other writes only
	// briefly, and fits a slow link.
	importBatchKeys  = 1000
	importBatchBytes = 512 << 10
)
