package client

import "time"

const (
	// consumersMargin covers the default grace period, and the last questions of a wait for consumers.
	consumersMargin = 10 * time.Second
	// maxResponseBytes and maxErrorBytes bound the memory that a wrong address can make a program use.
	maxResponseBytes = 64 << 20
	maxErrorBytes    = 64 << 10
	// maxUpdateAttempts limits the retries of an update. Each conflict means that another writer succeeded, so this
	// many concurrent updates all complete.
	maxUpdateAttempts = 256
)
