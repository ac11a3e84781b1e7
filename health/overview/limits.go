package overview

import "time"

const (
	// maxText limits each name and output in bytes, which with the following limits bounds a report.
	maxText = 256
	// maxNames limits the lists within an entry, such as the nodes of a cause.
	maxNames = 10
	// maxNamesInText is how many nodes a phrase names.
	maxNamesInText = 3
	// mergeMillis is the longest gap between similar changes that form one entry, such as the steps of a deployment.
	mergeMillis = 60_000
	// listedMillis is how long a report lists a service after it has lost its last instance.
	listedMillis = 3_600_000
	// A server remembers at least maxRemovals such services, and at most twice as many. It ignores one whose name and
	// node exceed maxRemovalBytes, because a shortened name could match other ACL rules.
	maxRemovals     = 500
	maxRemovalBytes = 1024
	// maxTagRemovals is that number for tags, which includes those that other instances still have.
	maxTagRemovals = 2000
	// minRetries is the number of failed replacements that make a crash loop.
	minRetries = 2
	// maxStarts is the number of services whose instances can count as starting.
	maxStarts = 10_000
	// firstUpdate is the time that a new instance has to update its TTL check. Other checks have their interval up to that time,
	// their timeout and syncDelay, in which a result reaches the catalog.
	firstUpdate = time.Minute
	syncDelay   = 10 * time.Second
	// restartGap is above the first delays of supervisors, and below the pause of a short job that runs every minute.
	restartGap = 25 * time.Second
	// crashGap is the longest pause within a crash loop. It exceeds the five minutes for which Kubernetes backs off.
	crashGap = 6 * time.Minute
)
