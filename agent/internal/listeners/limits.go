package listeners

import "time"

const (
	// pollInterval is the pause between two lists. Half of it is the mean delay of a report.
	pollInterval = 200 * time.Millisecond
	// retryInterval is the pause after a list has failed. Most causes are permanent, such as a sandbox.
	retryInterval = time.Minute
	// stagger separates the runs that one list causes, so that many checks of one port do not fill its backlog.
	stagger = 2 * time.Millisecond
	// addrsTTL is how long the addresses of the interfaces are cached. Every run of a check compares its target with them.
	addrsTTL = 30 * time.Second
)
