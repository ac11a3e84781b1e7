package enforce

// Limits of the cache of compiled permissions. An evicted token is compiled again on next use.
const (
	maxCallers     = 20_000
	maxCallerBytes = 64 << 20
)

// maxReaderLeases is the number of etcd leases at which creating another lease starts to require
// write access. It keeps clients with only read access from filling the store with leases.
const maxReaderLeases = 20_000
