package znode

import "time"

// RenewInterval is how long a server collects session renewals before it sends them to the leader.
// The leader adds this interval to each session's timeout. Otherwise a session could expire early
// if its server failed before sending a renewal.
const RenewInterval = 50 * time.Millisecond

// These limits affect the outcome of Raft log entries, so changing one requires a new protocol
// version.
const (
	// maxSessions limits the sessions in the cluster. Clients create a session before they
	// authenticate, so no permission restricts their number.
	maxSessions = 100_000
	// rowBytes and grantBytes estimate the memory of a row and of an ACL entry, without their
	// variable parts.
	rowBytes   = 640
	grantBytes = 40
)

const (
	// maxGrants limits the entries of an ACL, because every request for a node scans the node's
	// ACL.
	maxGrants = 1024
	// maxPage is the largest and the default number of items in a page.
	maxPage = 10_000
	// maxListBytes limits the total length of the paths in one page of children or one [Reap].
	maxListBytes = 4 << 20
	// maxReaped limits the nodes that one [Reap] deletes, because other writes wait while the
	// command is applied.
	maxReaped = 1024
)
