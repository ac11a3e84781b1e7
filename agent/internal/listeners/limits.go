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

// The limits of a [Prober].
const (
	// roundInterval separates two rounds of up to maxRoundProbes probes. A target gets at most four probes a second, and
	// all together 200, which takes about 1% of a core.
	roundInterval  = 250 * time.Millisecond
	maxRoundProbes = 50
	// probeTimeout is how long a round waits for responses.
	probeTimeout = 200 * time.Millisecond
	// selfTestTime is how long the test of the kernel waits for a connection that must not arrive.
	selfTestTime = 5 * time.Millisecond
	// closingSilences is the number of consecutive probes without a response that count as a closing. One can be a lost packet.
	closingSilences = 2
	// maxClosedTime is how long a port that is not open is still probed. Its address may have passed to another container.
	maxClosedTime = 5 * time.Minute
	// selectInterval is the shortest time between two selections of the targets, which read the interfaces.
	selectInterval = time.Second
	// maxDumpBytes limits a list of interfaces, addresses or routes, which delays the probes while it is read. It holds
	// about 5,000 interfaces or 100,000 routes.
	maxDumpBytes = 8 << 20
)
