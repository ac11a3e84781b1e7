package zookeeper

import "time"

// Limits of one connection.
const (
	// handshakeTimeout and maxHandshakeBytes bound a connection that has no session yet.
	handshakeTimeout  = 10 * time.Second
	maxHandshakeBytes = 1 << 10
	// lookaheadDelay is how long a connection may be busy with requests before [lookahead] starts
	// to read its socket in the background. The delay saves a goroutine for fast requests.
	lookaheadDelay = 100 * time.Millisecond
	// maxLookaheadBytes limits the bytes that [lookahead] reads in the background. It reads
	// lookaheadPiece bytes at a time.
	maxLookaheadBytes = 128 << 10
	lookaheadPiece    = 1 << 10
	// maxIdentities and maxCredentialBytes limit the number and size of a connection's identities,
	// because every write copies them into the Raft log.
	maxIdentities      = 32
	maxCredentialBytes = 1 << 10
	// maxDigestBytes is the limit of RFC 2831 on a SASL response.
	maxDigestBytes = 4096
	// flushBytes is how many bytes of replies a connection buffers before it sends them. While a
	// client does not read its replies, the server reads no more of its requests.
	flushBytes = 64 << 10
	// maxMultiReadBytes bounds the reply to a multiRead, which can name a large node many times.
	maxMultiReadBytes = 16 << 20
	// resultOverhead is an upper bound on the size of a read's result without its variable parts,
	// such as data and names. lengthBytes is the size of the length prefix of each variable part.
	resultOverhead = 96
	lengthBytes    = 4
	// maxNotificationBytes bounds the notifications that wait for a slow client.
	maxNotificationBytes = 16 << 20
	// pointerBytes estimates the memory that one notification takes in a connection's queue: a
	// pointer to the shared frame, plus the slice's spare capacity.
	pointerBytes = 10
	// notificationPiece is how many bytes of notifications a connection copies to its output buffer
	// before it sends them.
	notificationPiece = 16 << 10
	// maxWatchBytes limits the memory of one connection's watches. Each watched path counts as its
	// length plus watchOverhead.
	maxWatchBytes = 256 << 20
	watchOverhead = 320
)

// Limits of writes.
const (
	// maxWriteBytes limits the size of one request in the Raft log, which keeps an entry below
	// Raft's limit of 16 MiB. A request can be much larger there than its frame, because ACL
	// entries of the auth scheme are expanded to the client's identities.
	maxWriteBytes = 12 << 20
	// opOverhead and grantOverhead bound the encoding of an operation and of an ACL entry,
	// without their variable parts.
	opOverhead    = 96
	grantOverhead = 48
	// maxTTL is ZooKeeper's longest TTL in milliseconds.
	maxTTL = 1<<40 - 1
)

// Limits of the server.
const (
	// maxQueuedEvents bounds the events that wait for the dispatcher.
	maxQueuedEvents = 1 << 20
	// maxServerWatchBytes bounds the watches of all connections.
	maxServerWatchBytes = 1 << 30
	// maxAbandoned bounds the unclosed sessions that one client address leaves behind.
	maxAbandoned = 2000
	// renewTimeout limits one request that renews sessions, so that an unresponsive leader does not
	// delay the next request.
	renewTimeout = time.Second
	// saslFailureDelay is how long the server waits before it replies to a failed SASL login. If
	// the reply arrives before the application that uses the Python client kazoo has noticed the
	// connection, kazoo reports a connection timeout instead of the failed login.
	saslFailureDelay = 250 * time.Millisecond
	// acceptPause is the pause after a failure to accept a connection, for example for lack of file
	// descriptors.
	acceptPause = 100 * time.Millisecond
	// warnInterval is the shortest time between two warnings of one kind that clients can cause.
	warnInterval = time.Second
)
