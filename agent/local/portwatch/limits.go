package portwatch

import "time"

const (
	// pollInterval is how often a [Watcher] lists the listening sockets. On average, a change is
	// reported after half of this time.
	pollInterval = 200 * time.Millisecond
	// retryInterval is the delay after listing the sockets has failed. It is long because most
	// causes, such as a sandbox, are permanent.
	retryInterval = time.Minute
	// stagger is the delay between the check runs that one poll triggers, so that many checks of
	// one port do not overflow its accept backlog.
	stagger = 2 * time.Millisecond
	// addrsTTL is how long the addresses of the interfaces are cached. Every run of a check compares its target with them.
	addrsTTL = 30 * time.Second
)

// The limits of a [Prober].
const (
	// A [Prober] sends its probes in rounds, of at most maxRoundProbes each, which start every
	// roundInterval. One target therefore gets at most four probes a second. All targets together
	// get at most 200, which takes about 1% of a core.
	roundInterval  = 250 * time.Millisecond
	maxRoundProbes = 50
	// probeTimeout is how long a round waits for responses.
	probeTimeout = 200 * time.Millisecond
	// selfTestTime is how long [Kernel.CanProbe] waits to confirm that its test probe does not
	// result in a connection.
	selfTestTime = 5 * time.Millisecond
	// closingSilences is the number of consecutive unanswered probes after which a port counts as
	// closed. A single unanswered probe may be just a lost packet.
	closingSilences = 2
	// maxClosedTime is how long a port is still probed after it was last seen open. Probing then
	// stops, because the address may have been assigned to another container.
	maxClosedTime = 5 * time.Minute
	// selectInterval is the minimum time between two selections of the targets to probe. Each
	// selection has to read the host's interfaces.
	selectInterval = time.Second
	// maxDumpBytes limits the size of a netlink dump of interfaces, addresses or routes, because
	// probes are delayed while the dump is read. It is enough for about 5,000 interfaces or 100,000
	// routes.
	maxDumpBytes = 8 << 20
)
