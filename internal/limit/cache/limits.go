package cache

import "time"

const (
	// entryBytes is the overhead that a [Pool] adds to the size of each entry, for its map slot and
	// headers.
	entryBytes = 256
	// A pool checks at most once per pressureInterval whether the process is low on memory. If so,
	// it divides its capacity by shrinkFactor for the duration shrinkTime, which spans several
	// garbage collections.
	pressureInterval = 100 * time.Millisecond
	shrinkFactor     = 4
	shrinkTime       = time.Minute
)
