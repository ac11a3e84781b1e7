package session

import "time"

// Limits of a session.
const (
	// MaxLockDelay is how long a key can be kept from being locked at most.
	MaxLockDelay = time.Minute
	// MinTTL is the shortest time to live, unless session_ttl_min says otherwise, and MaxTTL
	// the longest.
	MinTTL = 10 * time.Second
	MaxTTL = 24 * time.Hour
	// lowestMinTTL is the shortest time to live that session_ttl_min can allow: the leader looks
	// once a second whose time is over.
	lowestMinTTL = time.Second
	// maxNameBytes is the longest name of a session or a check in bytes.
	maxNameBytes = 4 << 10
	// maxChecks is how many checks a session can depend on.
	maxChecks = 1024
)
