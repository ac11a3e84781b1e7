package subscription

const (
	// MaxQueries is the maximum number of queries in one subscription. MaxQueryBytes is the maximum
	// size of one query with its token.
	MaxQueries    = 16384
	MaxQueryBytes = 1 << 10
	// sharedBytes is the size from which [Writer] sends a part of an event as a reply of its own,
	// without copying it. Writer also sends its buffer when that reaches this size.
	sharedBytes = 16 << 10
)
