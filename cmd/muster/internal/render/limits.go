package render

import "time"

const (
	// firstRetry is the delay after a failed round. It doubles with each further one, up to maxRetry.
	firstRetry = time.Second
	maxRetry   = 15 * time.Second
	// repeatInterval is how often a query is repeated while its result awaits a round. The agent
	// would take a silent client for idle, and confirm a drain without it.
	repeatInterval = time.Second
	// unchangedDelay prevents a busy loop if an agent answers blocking queries at once, as it does
	// while it stops.
	unchangedDelay = 100 * time.Millisecond
	// maxWeight is the largest weight that HAProxy accepts.
	maxWeight = 256
	// lookupTimeout limits the resolution of one host name, and maxLookups is the number of names
	// that are resolved at a time.
	lookupTimeout = 5 * time.Second
	maxLookups    = 16
	// maxLogged is the number of messages of one topic that are remembered as printed.
	maxLogged = 1000
)
