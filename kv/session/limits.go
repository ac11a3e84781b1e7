package session

import "time"

// Limits of a session.
const (
	// MaxLockDelay is the longest lock delay: the time for which a session's keys cannot be locked
	// after the session has ended.
	MaxLockDelay = time.Minute
	// MinTTL is the shortest TTL of a session, unless session_ttl_min overrides it. MaxTTL is the
	// longest TTL.
	MinTTL = 10 * time.Second
	MaxTTL = 24 * time.Hour
	// lowestMinTTL is the shortest TTL that session_ttl_min can allow, because the leader checks
	// for expired sessions only once per second.
	lowestMinTTL = time.Second
	// maxNameBytes is the maximum length of a session's name and ID, in bytes.
	maxNameBytes = 4 << 10
	// maxChecks is how many checks a session can depend on.
	maxChecks = 1024
)
