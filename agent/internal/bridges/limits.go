package bridges

import "time"

const (
	// minPause is the shortest time between two passes of a bridge, so that a burst of changes
	// shares one scan. After a longer scan, the pause is as long as the scan, up to maxPause.
	minPause = 50 * time.Millisecond
	maxPause = 400 * time.Millisecond
	// retryInterval is the time between passes while a bridge is frozen or cannot write.
	retryInterval = 500 * time.Millisecond
	// refreshInterval is the longest time between passes, each of which releases the previous view.
	refreshInterval = 2 * time.Second
	// resyncInterval is the time after which a scan repairs checks that a client has edited.
	resyncInterval = time.Minute

	// holdTime is how long a source without instances keeps a name that another one wants.
	holdTime = 10 * time.Minute

	// maxBatch and maxBatchBytes bound the instances of one transaction.
	maxBatch      = 128
	maxBatchBytes = 1 << 20
	// maxText bounds a service name, host name or tag in bytes.
	maxText = 253
	// maxShownPath is the number of bytes of a path in a check's output or in the status.
	maxShownPath = 512
	// maxSkipped is the number of skipped entries that the status lists.
	maxSkipped = 100
)

// Limits of Kubernetes bridges.
const (
	// maxObjects and maxListBytes bound the Services, and likewise the EndpointSlices. Bytes are those
	// of their JSON.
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
	// watchTime is the duration of one watch request. One that lasts watchGrace longer has stalled.
	watchTime  = 30 * time.Second
	watchGrace = 15 * time.Second
	// maxRetryAfter bounds the delay that the server may ask for, in seconds.
	maxRetryAfter = 300
	// pingInterval is the silence after which a connection is pinged, and the timeout of that ping.
	pingInterval = 5 * time.Second
	// responseDelay is how long a request may wait for its response before the bridge freezes. The request
	// continues, because a busy API server queues requests for longer.
	responseDelay = 10 * time.Second
	// The pause after a failure doubles from minRetryPause to maxRetryPause.
	minRetryPause = 100 * time.Millisecond
	maxRetryPause = 10 * time.Second
)
