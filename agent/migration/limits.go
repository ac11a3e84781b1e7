package migration

const (
	// IndexGap is how far Muster's indexes are raised above Consul's. At 100 writes per second,
	// Consul needs almost four months to close it.
	IndexGap = 1_000_000_000
	// maxSourceIndex keeps all indexes exact in clients that parse them as floating-point numbers.
	maxSourceIndex = 1 << 52
	// maxPrefixes limits the handed-over prefixes, which every KV write scans, and maxPrefixBytes
	// the length of each.
	maxPrefixes    = 1024
	maxPrefixBytes = 1024
)
