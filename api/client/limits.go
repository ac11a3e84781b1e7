package client

const (
	// maxResponseBytes and maxErrorBytes bound the memory that a wrong address can make a program use.
	maxResponseBytes = 64 << 20
	maxErrorBytes    = 64 << 10
	// maxUpdateAttempts limits the retries of an update. Each conflict means that another writer succeeded, so this
	// many concurrent updates all complete.
	maxUpdateAttempts = 256
)
