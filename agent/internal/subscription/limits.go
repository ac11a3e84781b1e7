package subscription

const (
	// MaxQueries is the number of queries in one subscription, and MaxQueryBytes the size of one with its token.
	MaxQueries    = 16384
	MaxQueryBytes = 1 << 10
	// sharedBytes is the size from which a part is sent without a copy, and at which a buffer is sent.
	sharedBytes = 16 << 10
)
