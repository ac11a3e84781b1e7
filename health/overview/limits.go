package overview

const (
	// maxText limits each name and output in bytes, which with the following limits bounds a report.
	maxText = 256
	// maxNames limits the lists within an entry, such as the nodes of a cause.
	maxNames = 10
	// maxNamesInText is how many nodes a phrase names.
	maxNamesInText = 3
	// mergeMillis is the longest gap between similar changes that form one entry, such as the steps of a deployment.
	mergeMillis = 60_000
)

// limits holds the lengths of the lists of a report.
type limits struct{ causes, services, changes int }

func (q *Query) limits() limits {
	if q.All {
		return limits{causes: 1000, services: 10_000, changes: 100}
	}
	return limits{causes: 50, services: 100, changes: 20}
}
