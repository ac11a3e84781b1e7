package httpconns

import "time"

const (
	// maxReserve is how many connections may be open without a slot. They are not charged to the memory limit,
	// and take at most 1/reserveShare of the file descriptors.
	maxReserve   = 256
	reserveShare = 16
	// maxOtherFiles is how many file descriptors are kept for Raft, health checks and the other ports, unless that
	// is more than half of them.
	maxOtherFiles = 10 << 10
	// freeHeaderBytes is how much of a request's header needs no further charge to the memory limit. Beyond that, each
	// headerBytesPerCharge count as another connection, because the server's buffer grows by copying.
	freeHeaderBytes      = 32 << 10
	headerBytesPerCharge = 8 << 10
	// reserveGrace is how long a connection may stay in a full reserve. New connections wait meanwhile.
	reserveGrace = 250 * time.Millisecond
	// minIdle is how long a connection must be idle before it is closed for another. One that is in
	// frequent use could lose a request that is already on its way.
	minIdle = time.Second
	// halfCloseGrace is how long after its start a request survives the end of its connection's input. It is
	// shorter than common client timeouts, so that it does not prolong the requests that clients abandon.
	halfCloseGrace = 500 * time.Millisecond
	// halfCloseWindow is how soon after a write request the input must end to count as a half-close. It allows for
	// a busy host. A client that closes later has given up, and may already be writing a newer value.
	halfCloseWindow = 50 * time.Millisecond
	// firstRequestGrace is how long after accepting a connection a stopping server waits for its first request.
	// Clients do not retry that one. After a restart, new clients wait for as long.
	firstRequestGrace = time.Second
	// nextRequestGrace is how long after a response it waits for another request. A busy client is then told to
	// close its connection, instead of losing a request that is already on its way.
	nextRequestGrace = 50 * time.Millisecond
	// drainPoll is the interval at which it examines its connections.
	drainPoll = 5 * time.Millisecond
	// crowdedTime is how long after a refusal the tokens of all requests are validated.
	crowdedTime = 10 * time.Second
	// tokenTimeout bounds such a validation.
	tokenTimeout = 200 * time.Millisecond
)
