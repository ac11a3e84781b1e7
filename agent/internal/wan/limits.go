package wan

import "time"

const (
	// reconnectInterval is the time between attempts to reach a failed server, or a local server
	// that is missing from the pool.
	reconnectInterval = 10 * time.Second
	// holderGrace is how long a restarted server awaits a cluster that it has preferred to a later history.
	holderGrace = 3 * reconnectInterval
	// scanInterval is the minimum time between two scans of the LAN pool, which may have thousands of members.
	scanInterval = 100 * time.Millisecond
	// introduceTimeout bounds the state exchanges with all members that follow a join.
	introduceTimeout = time.Second
	// leaveTimeout bounds memberlist's broadcast of a leave, which takes several gossip intervals.
	// Every member is also notified directly.
	leaveTimeout = 100 * time.Millisecond
	// maxWitnesses is the number of servers of one cluster that are probed to settle a conflict.
	maxWitnesses = 16
	// maxClaims is the number of received claims that wait to be checked. Senders repeat them.
	maxClaims = 16
	// directoryTimeout is how long a local server may take to list the datacenters.
	directoryTimeout = 3 * time.Second
	// keyringTimeout bounds a keyring request to another datacenter, whose members get five seconds.
	keyringTimeout = 15 * time.Second
	// maxKeyRequest is the size limit of a keyring request in bytes. It holds one key.
	maxKeyRequest = 1 << 10
)
