package store

import "time"

const (
	// detourTimeout is how long a lagging server waits for another server's result. That is long
	// enough to try a second server if the first is slow, and shorter than the timeout of DNS
	// resolvers.
	detourTimeout = 1500 * time.Millisecond
	// detourPause is how long a lagging server waits between its probes of the other servers,
	// after a request to them has timed out. It serves its own state until a probe gets a response.
	detourPause = 5 * time.Second
)
