package znode

import "time"

// RenewInterval is how long a server collects renewals before it sends them. The leader adds it
// to each timeout, so that a session does not expire early when its server fails.
const RenewInterval = 50 * time.Millisecond

// Apply depends on these limits, so changing one requires a new protocol version.
const (
	// maxSessions bounds the sessions, which clients create before they authenticate.
	maxSessions = 100_000
	// rowBytes and grantBytes estimate the memory of a row and of an ACL entry, without their
	// variable parts.
	rowBytes   = 640
	grantBytes = 40
)

const (
	// maxGrants bounds the entries of an ACL, which every request for its node scans.
	maxGrants = 1024
	// maxPage is the largest and the default number of items in a page.
	maxPage = 10_000
	// maxListBytes ends a page or a [Reap] early if its paths are long.
	maxListBytes = 4 << 20
	// maxReaped bounds the nodes of one [Reap], because other writes wait for it.
	maxReaped = 1024
)
