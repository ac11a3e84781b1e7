package bridges

import "time"

const (
	// minPause is the shortest time between two updates of the catalog by one bridge, so that a
	// burst of changes is handled by one scan of the source. If a scan takes longer than minPause,
	// the pause is as long as the scan, up to maxPause.
	minPause = 50 * time.Millisecond
	maxPause = 400 * time.Millisecond
	// retryInterval is how often a bridge tries again while it cannot write, or must not change the
	// catalog because its token or source is unusable.
	retryInterval = 500 * time.Millisecond
	// refreshInterval is the longest time that a bridge's worker sleeps. Each time it wakes, it
	// releases its previous view of the state, so an idle bridge does not keep old state in memory.
	refreshInterval = 2 * time.Second
	// resyncInterval is the time between full scans. A full scan also repairs the checks that a
	// client has edited.
	resyncInterval = time.Minute

	// holdTime is how long a catalog name stays reserved for the source that used it, after its
	// last instance is gone, if another source wants the same name.
	holdTime = 10 * time.Minute

	// maxBatch and maxBatchBytes bound the instances of one transaction.
	maxBatch      = 128
	maxBatchBytes = 1 << 20
	// maxText bounds a service name, host name or tag in bytes.
	maxText = 253
	// maxShownPath is the maximum length in bytes of a path in a check's output or in the bridge's
	// status.
	maxShownPath = 512
	// maxSkipped is the maximum number of unpublished registrations that a bridge's status lists.
	maxSkipped = 100
)

// Limits of Kubernetes bridges.
const (
	// maxObjects and maxListBytes limit the number and the total JSON size of the Services. The
	// same limits apply separately to the EndpointSlices.
	maxObjects     = 100_000
	maxListBytes   = 512 << 20
	maxObjectBytes = 4 << 20
	maxInstances   = 50_000
	maxTags        = 64
	maxMeta        = 64
	maxMetaValue   = 512
	// pageSize is the number of objects per list request, which must finish within listTimeout.
	pageSize    = 500
	listTimeout = time.Minute
	// watchTime is how long the API server is asked to keep a watch request open. A request that is
	// still open watchGrace later is considered stalled. That timeout is needed because a stalled
	// watch looks like an idle cluster.
	watchTime  = 30 * time.Second
	watchGrace = 15 * time.Second
	// maxRetryAfter bounds the delay that the server may ask for, in seconds.
	maxRetryAfter = 300
	// pingInterval is how long a connection may be silent before an HTTP/2 ping is sent. It is also
	// the timeout of that ping.
	pingInterval = 5 * time.Second
	// responseDelay is how long a request may wait for its response before the bridge freezes,
	// meaning that it stops changing the catalog. The request is not canceled, because a busy API
	// server queues requests for longer than this.
	responseDelay = 10 * time.Second
	// The pause after a failure doubles from minRetryPause to maxRetryPause.
	minRetryPause = 100 * time.Millisecond
	maxRetryPause = 10 * time.Second
)
