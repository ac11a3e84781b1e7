package store

import "time"

const (
	// detourTimeout is how long a server that is behind waits for another server's result. It allows for
	// one hedged request, and is below the timeout of DNS resolvers.
	detourTimeout = 1500 * time.Millisecond
	// detourPause is how long it serves its own state after that has failed.
	detourPause = 5 * time.Second
)
