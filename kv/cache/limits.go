package cache

import "time"

const (
	// entryBytes is what a [Pool] adds to each entry, for its place in the map and its headers.
	entryBytes = 256
	// A pool asks every pressureInterval whether memory is short. It then has 1/shrinkFactor of its capacity
	// for shrinkTime, which covers several garbage collections.
	pressureInterval = 100 * time.Millisecond
	shrinkFactor     = 4
	shrinkTime       = time.Minute
)
