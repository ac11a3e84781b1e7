package operator

import (
	"time"
)

const (
	// leaderGrace is how long to wait for a response from a deposed leader. Leadership transfer is
	// itself an operator request, and the former leader must be able to report its result.
	leaderGrace = 2 * time.Second
	// handOverLimit is the timeout for a leadership transfer.
	handOverLimit = 2 * time.Second
	// diskInterval is how often this server checks whether its disk is full.
	diskInterval = 500 * time.Millisecond
	// linkInterval is how often the leader checks whether the voters can reach it. The leader
	// transfers its leadership once linkRounds consecutive checks have failed. It then waits for
	// linkPause before it checks again, because each attempt briefly blocks writes.
	linkInterval = time.Second
	linkRounds   = 3
	linkPause    = time.Minute
	// statsLimit is the timeout for requesting the statistics of a server.
	statsLimit = time.Second
	// firstReportLimit is how long a request waits for Autopilot's first report after an election.
	// That report is late if a dead server lets the poll time out. firstReportInterval is how often
	// the request checks for the report.
	firstReportLimit    = 2 * time.Second
	firstReportInterval = 20 * time.Millisecond
	// repairInterval is how often this server checks whether its state has diverged. adoptLimit is
	// the timeout for fetching the state from the leader, and for saving it. repairRepeat is how
	// often a persistent repair failure is logged, and the maximum backoff between attempts to
	// save.
	repairInterval = time.Second
	adoptLimit     = 10 * time.Minute
	repairRepeat   = time.Minute
	// verifyInterval is how often this server recomputes its state hash from its rows.
	verifyInterval = 5 * time.Minute
)
