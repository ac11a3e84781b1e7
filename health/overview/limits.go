package overview

import "time"

const (
	// maxText is the maximum length in bytes of each name and check output in a report. Together
	// with the limits on lists, it bounds the size of a report.
	maxText = 256
	// maxNames is the maximum length of a list within one entry of a report, such as the nodes of a
	// cause.
	maxNames = 10
	// maxNamesInText is the maximum number of nodes that the Text of a cause names.
	maxNamesInText = 3
	// mergeMillis is the longest gap between similar events that are still merged into one
	// [Change]. A rolling deployment thus appears as a single change.
	mergeMillis = 60_000
	// listedMillis is how long a report lists a service after it has lost its last instance.
	listedMillis = 3_600_000
	// maxRemovals limits how many services without instances a server remembers. When it has more
	// than twice that number, it keeps the maxRemovals most relevant.
	//
	// maxRemovalBytes limits the combined length of the names in one removal. A longer removal is
	// ignored instead of truncated, because a truncated name could match different ACL rules.
	maxRemovals     = 500
	maxRemovalBytes = 1024
	// maxTagRemovals is like maxRemovals, but for tags. A tag is recorded whenever an instance with
	// the tag is removed, so this number includes tags that other instances still have.
	maxTagRemovals = 2000
	// minRetries is the number of replacement instances that must fail in a row before a service
	// counts as being in a crash loop.
	minRetries = 2
	// maxStarts is the maximum length of Report.Starts, and thus the number of services whose
	// instances can count as starting.
	maxStarts = 10_000
	// firstUpdate is how long a new instance may take to update its TTL check before it counts as
	// failing. A check that runs at an interval is allowed that interval (at most firstUpdate),
	// plus its timeout, plus syncDelay. syncDelay is the time allowed for a result to reach the
	// catalog.
	firstUpdate = time.Minute
	syncDelay   = 10 * time.Second
	// restartGap distinguishes a restart from the next run of a periodic job. It is longer than the
	// first restart delays of process supervisors, and shorter than the pause between the runs of a
	// short job that runs every minute.
	restartGap = 25 * time.Second
	// crashGap is the longest pause between two crashes that still belong to one crash loop. It
	// exceeds the five minutes for which Kubernetes delays a restart at most.
	crashGap = 6 * time.Minute
)
