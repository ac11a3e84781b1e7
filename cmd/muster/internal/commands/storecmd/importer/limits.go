package importer

import "time"

const (
	// sourceTimeout bounds each request to the source.
	sourceTimeout = 30 * time.Second
	// maxResponse bounds a response of the source, in bytes.
	maxResponse = 128 << 20
	// concurrentReads is the number of znodes or leases that are requested at once.
	concurrentReads = 64
	// The first page of an etcd scan has firstPageKeys keys. Later pages grow up to maxPageKeys
	// keys, as long as their expected size stays below pageBytes.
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

// defaultQuietPeriod is the default of -quiet-period. It is longer than 10 seconds, a common
// interval at which clients write heartbeats and renew leader locks.
const defaultQuietPeriod = 12 * time.Second
