package wan

import "time"

const (
	// reconnectInterval is the time between attempts to reach a failed server, or a local server
	// that is missing from the pool.
	reconnectInterval = 10 * time.Second
	// holderGrace is how long a restarted server waits for a response from a cluster that held a
	// datacenter name before the restart (see [Pool.keptPath]), before another cluster may take its
	// datacenter name.
	holderGrace = 3 * reconnectInterval
	// scanInterval is the minimum time between two scans of the LAN pool, which may have thousands of members.
	scanInterval = 100 * time.Millisecond
	// introduceTimeout limits the direct state exchanges with all members that follow a join.
	introduceTimeout = time.Second
	// leaveTimeout limits the wait for memberlist's broadcast of a leave, which would take several
	// gossip intervals. A short wait is enough, because every member is also notified directly.
	leaveTimeout = 100 * time.Millisecond
	// maxWitnesses is the number of a cluster's servers that are probed to find out whether the
	// cluster is running, if two clusters use the same datacenter name.
	maxWitnesses = 16
	// maxClaims is the capacity of the queue for other servers' announcements of which cluster
	// holds a datacenter name. Dropping further announcements is harmless, because their senders
	// repeat them.
	maxClaims = 16
	// directoryTimeout is how long a local server may take to list the datacenters.
	directoryTimeout = 3 * time.Second
	// keyringTimeout is the timeout of a keyring request to another datacenter. It includes the
	// five seconds for which that datacenter waits for its members.
	keyringTimeout = 15 * time.Second
	// maxKeyRequest is the size limit of a keyring request in bytes. A request contains only one
	// key.
	maxKeyRequest = 1 << 10
)
