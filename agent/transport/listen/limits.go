package listen

import "time"

const (
	// portTries is the number of attempts to get a port from the kernel that is free for both UDP
	// and TCP.
	portTries = 8
	// rebindTimeout is how long a restarted agent waits for the service manager to free an address, and
	// rebindPause the time between its attempts.
	rebindTimeout = 500 * time.Millisecond
	rebindPause   = 10 * time.Millisecond
	// handshakeGrace is how long TLS handshakes may continue once a listener has stopped accepting.
	handshakeGrace = time.Second
	// socketProbe is the timeout for connecting to an existing Unix socket, to find out whether a
	// process still listens on it. A local connection normally succeeds at once.
	socketProbe = time.Second
	// refusalLimit is how long a refused client has to read the error before its connection is
	// closed.
	refusalLimit = time.Second
	// refusalBytes is the maximum number of bytes that are read and discarded from a refused
	// connection.
	refusalBytes = 64 << 10
	// maxClientHandshakes is the maximum number of concurrent TLS handshakes of one client address
	// on one listener. Further connections of that address wait. They are not refused, because the
	// address may be a proxy with many healthy clients.
	maxClientHandshakes = 256
	// maxHandshakes is the maximum number of concurrent TLS handshakes on one listener, which
	// bounds their memory. Further clients wait. It leaves room for other clients while all
	// handshakes of one address are stalled.
	maxHandshakes = 2 * maxClientHandshakes
	// handshakeStall is how long an address with waiting connections may go without a successful
	// handshake before it counts as stalled. Until then, the listener accepts no further
	// connections, so that the address can catch up. handshakeStall is therefore also the longest
	// time for which the start of a stall delays other addresses.
	handshakeStall = 500 * time.Millisecond
	// maxDNSTLSConns is the maximum number of open connections for DNS over TLS, including those
	// that have not finished their handshake. They may use only 1/dnsTLSFileShare of the process's
	// file descriptors, but the limit is at least minDNSTLSConns, so that one address can still
	// have the 1,024 connections that the DNS server serves at once.
	maxDNSTLSConns  = 5120
	minDNSTLSConns  = 1280
	dnsTLSFileShare = 4
	// dnsTLSConnsPerFree limits one address's connections for DNS over TLS to this multiple of the
	// connections that are still free. A proxy can thus use four fifths of maxDNSTLSConns, which is
	// as many connections as Linux queues for a listener by default.
	dnsTLSConnsPerFree = 4
	// The connections of clients must leave 1/keptFileShare of the process's file descriptors, but
	// at most maxKeptFiles, for Raft, gossip, other agents and health checks. See [FileBudget].
	keptFileShare = 4
	maxKeptFiles  = 10 << 10
	// sessionFileShare limits the precedence of connections with sessions to 1/sessionFileShare of
	// the process's file descriptors. Otherwise, leaked sessions could keep out all other clients.
	sessionFileShare = 2
	// Each port may use 1/guaranteedFileShare of the process's file descriptors, even if the other ports
	// have used up the [FileBudget].
	guaranteedFileShare = 64
	// alertDelay is how long the alert that rejects a client's certificate is delayed, so that the
	// client can send its first request. See [lateAlert].
	alertDelay = 50 * time.Millisecond
	// refusalLogInterval is the minimum time between two warnings about failed TLS handshakes,
	// or about refused DNS connections.
	refusalLogInterval = time.Second
)

const (
	// checkInterval is how often the current settings are compared with those under which
	// each connection was last checked.
	checkInterval = time.Second

	// gracePeriod is how long a rejected connection stays open, so that requests in
	// progress can finish. One of them may be the reload that changed the settings.
	gracePeriod = 3 * time.Second
)
