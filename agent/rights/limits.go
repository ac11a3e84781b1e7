package rights

// Limits of the cache of compiled permissions. An evicted token is compiled again on next use.
const (
	maxCallers     = 20_000
	maxCallerBytes = 64 << 20
)

// maxReaderLeases is the number of leases in the store from which a new one requires write access, so that readers
// cannot fill it.
const maxReaderLeases = 20_000
