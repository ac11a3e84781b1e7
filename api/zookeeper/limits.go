package zookeeper

import "time"

// Limits of one connection.
const (
	// handshakeTimeout and maxHandshakeBytes bound a connection that has no session yet.
	handshakeTimeout  = 10 * time.Second
	maxHandshakeBytes = 1 << 10
	// lookaheadDelay is how long requests execute before the socket is watched, which takes a goroutine.
	lookaheadDelay = 100 * time.Millisecond
	// maxLookaheadBytes bounds the requests that are read meanwhile, lookaheadPiece bytes at a time.
	maxLookaheadBytes = 128 << 10
	lookaheadPiece    = 1 << 10
	// maxIdentities and maxCredentialBytes bound what each write copies into the log.
	maxIdentities      = 32
	maxCredentialBytes = 1 << 10
	// maxDigestBytes is the limit of RFC 2831 on a SASL response.
	maxDigestBytes = 4096
	// flushBytes is how many bytes of replies are collected before they are sent. A client that
	// does not read them is not read from.
	flushBytes = 64 << 10
	// maxMultiReadBytes bounds the reply to a multiRead, which can name a large node many times.
	maxMultiReadBytes = 16 << 20
	// resultOverhead bounds a result without its variable parts, each of which has lengthBytes.
	resultOverhead = 96
	lengthBytes    = 4
	// maxNotificationBytes bounds the notifications that wait for a slow client.
	maxNotificationBytes = 16 << 20
	// pointerBytes is the memory of a queued notification whose frame is shared, with spare capacity.
	pointerBytes = 10
	// notificationPiece is how many bytes of notifications are copied before they are sent.
	notificationPiece = 16 << 10
	// maxWatchBytes bounds the watches. Each watched path counts its length plus watchOverhead.
	maxWatchBytes = 256 << 20
	watchOverhead = 320
)

// Limits of writes.
const (
	// maxWriteBytes bounds one request in the log, where expanded ACLs can make it much larger
	// than its frame. It keeps an entry below Raft's limit of 16 MiB.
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
	// renewTimeout bounds one renewal, so that a silent leader does not delay the next.
	renewTimeout = time.Second
	// saslFailureDelay precedes the reply to a failed SASL login. If that reply arrives before kazoo's caller
	// has noticed the connection, kazoo reports a connection timeout instead.
	saslFailureDelay = 250 * time.Millisecond
	// acceptPause follows a failure to accept a connection, such as a lack of file descriptors.
	acceptPause = 100 * time.Millisecond
	// warnInterval is the shortest time between two warnings of one kind that clients can cause.
	warnInterval = time.Second
)
