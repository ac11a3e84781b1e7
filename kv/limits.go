package kv

// These limits affect the result of applying a command. Do not change them, or servers of different
// releases would reach different states from the same log.
const (
	// maxMarkedBytes is the length in bytes of the longest prefix that can have its own [LastModified] row. A
	// longer prefix uses the mark of its first maxMarkedBytes bytes.
	maxMarkedBytes = 256
	// The number of [LastModified] rows is limited to marksPerKey for each entry or tombstone, plus
	// spareMarks. With random keys, the table needs about one more mark per key each time the
	// number of deletions grows sixteenfold.
	marksPerKey = 4
	spareMarks  = 4096
)
