package importer

import "time"

const (
	// sourceTimeout bounds each request to the source.
	sourceTimeout = 30 * time.Second
	// maxResponse bounds a response of the source, in bytes.
	maxResponse = 128 << 20
	// concurrentReads is the number of znodes or leases that are requested at once.
	concurrentReads = 64
	// A page of etcd keys grows from firstPageKeys to maxPageKeys while it stays below pageBytes.
	firstPageKeys = 16
	maxPageKeys   = 8192
	pageBytes     = 8 << 20
	// batchBytes is the size at which a batch is sent. Each ACL entry counts grantWeight bytes
	// extra, which keeps a batch within the HTTP API's limit on JSON elements.
	batchBytes  = 1 << 20
	grantWeight = 384
	// maxAuthFile bounds the file of credentials, in bytes.
	maxAuthFile = 64 << 10
)

// defaultQuietPeriod exceeds 10 s, a common interval of heartbeats and leader locks.
const defaultQuietPeriod = 12 * time.Second
