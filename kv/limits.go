package kv

// Limits that apply enforces. Changing one makes servers of different versions diverge.
const (
	// maxMarkedBytes is the length of the longest prefix with its own mark. Longer ones share it.
	maxMarkedBytes = 256
	// The table has room for marksPerKey marks for each entry or tombstone, and spareMarks more.
	// Random keys need about one more each time the number of deletions grows sixteenfold.
	marksPerKey = 4
	spareMarks  = 4096
)
