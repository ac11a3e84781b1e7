package subscription

import "encoding/binary"

const (
	// MaxQueries is the maximum number of queries in one subscription. MaxQueryBytes is the maximum
	// size of one query with its token.
	MaxQueries    = 16384
	MaxQueryBytes = 1 << 10
	// sharedBytes is the size at which [Writer] sends its buffer as a reply. A part of an event
	// that is at least this large is sent as a reply of its own, which avoids copying it.
	sharedBytes = 16 << 10
	// maxEventHead is the most bytes that the seven numbers at the start of an event can take.
	maxEventHead = 7 * binary.MaxVarintLen64
)
