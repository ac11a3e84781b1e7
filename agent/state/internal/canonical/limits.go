package canonical

const (
	// internBits is the base-2 logarithm of the number of slots in an [internTable]. maxInternBytes
	// is the size of the largest value that such a table caches, which is enough for names,
	// addresses and tags.
	internBits     = 10
	maxInternBytes = 128
	// maxKeptChecks is the most checks that a registration may have for the hand-written decoder to
	// handle it. The decoder keeps their memory, about 50 KB, for the next registration.
	maxKeptChecks = 64
	// maxFirstRows limits how many health entries the decoder allocates in advance, so that a
	// corrupt length cannot cause a large allocation.
	maxFirstRows = 1024
)
