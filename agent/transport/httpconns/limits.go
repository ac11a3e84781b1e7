package httpconns

import "time"

const (
	// maxReserve is the size of the reserve, which holds the connections that exceed a limit (see
	// [Pool]). They are not counted against the memory limit. The reserve is further limited to
	// 1/reserveShare of the process's file descriptors.
	maxReserve   = 256
	reserveShare = 16
	// maxOtherFiles is the number of file descriptors that HTTP connections must leave free for
	// Raft, health checks and the agent's other ports. If the process's limit is less than twice
	// this number, half of the limit is left free instead.
	maxOtherFiles = 10 << 10
	// freeHeaderBytes is the size up to which a request header is not counted against the memory
	// limit. Beyond that size, every headerBytesPerCharge bytes count as much as one connection.
	// That is more than the bytes themselves, because the HTTP server repeatedly copies a growing
	// header into larger buffers.
	freeHeaderBytes      = 32 << 10
	headerBytesPerCharge = 8 << 10
	// reserveGrace is the minimum time for which a connection that exceeds a limit may stay in the
	// reserve (see [Pool]). If the reserve is full, a new connection waits until the connection
	// that it would replace has been there for this long.
	reserveGrace = 250 * time.Millisecond
	// minIdle is how long a connection must have been idle before the pool may close it to admit
	// another connection. Closing a frequently used connection could lose a request that is already
	// on its way.
	minIdle = time.Second
	// halfCloseGrace is how long a request may keep running, counted from its start, if the client
	// closes its sending side. Such a client may still be waiting for the response. A client that
	// times out and disconnects looks the same to the server. Common client timeouts are longer
	// than halfCloseGrace, so by then the grace period is over, and the request is canceled at
	// once.
	halfCloseGrace = 500 * time.Millisecond
	// halfCloseWindow is how soon after a write request the client must close its sending side for
	// that to count as a half-close. The value allows for delays on a busy host. A client that
	// closes later has given up, and may already be writing a newer value.
	halfCloseWindow = 50 * time.Millisecond
	// firstRequestGrace is how long a stopping server waits for the first request on a connection
	// that it has just accepted. Clients do not retry if the first request on a connection fails. A
	// longer time would slow down restarts, and so delay new clients.
	firstRequestGrace = time.Second
	// nextRequestGrace is how long a stopping server waits for another request on a connection
	// after a response. A busy client then gets a response with "Connection: close", instead of
	// losing a request that is already on its way.
	nextRequestGrace = 50 * time.Millisecond
	// drainPoll is how often a stopping server checks whether its connections are finished.
	drainPoll = 5 * time.Millisecond
	// crowdedTime is how long after refusing a connection the pool validates the token of every
	// request. Without validation, a client could get a larger share of the connections by
	// inventing tokens.
	crowdedTime = 10 * time.Second
	// tokenTimeout is the timeout for validating a request's token.
	tokenTimeout = 200 * time.Millisecond
)
