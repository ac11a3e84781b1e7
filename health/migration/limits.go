package migration

const (
	// IndexGap is how far Muster's Raft index is raised above Consul's when a migration begins. At
	// 100 writes per second, Consul needs almost four months to catch up.
	IndexGap = 1_000_000_000
	// maxSourceIndex is the highest Consul index that a migration accepts. The limit keeps Muster's
	// indexes exact in clients that parse them as floating-point numbers.
	maxSourceIndex = 1 << 52
	// maxPrefixes limits the number of key prefixes that are handed over to Muster, because every
	// KV write scans that list. maxPrefixBytes limits the length of each prefix.
	maxPrefixes    = 1024
	maxPrefixBytes = 1024
)
