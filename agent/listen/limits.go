package listen

import "time"

const (
	// portTries is how often the kernel is asked for a port that is free for both UDP
	// and TCP.
	portTries = 8
	// rebindTimeout is how long a restarted agent waits for the service manager to free an address, and
	// rebindPause the time between its attempts.
	rebindTimeout = 500 * time.Millisecond
	rebindPause   = 10 * time.Millisecond
	// handshakeGrace is how long TLS handshakes may continue once a listener has stopped accepting.
	handshakeGrace = time.Second
	// socketProbe is how long a process that listens on a Unix socket may take to accept
	// a connection. On one machine that takes no time at all.
	socketProbe = time.Second
	// refusalPause is how long a client above its limit of connections may take to begin
	// its request before it gets the refusal anyway.
	refusalPause = 200 * time.Millisecond
	// refusalLimit bounds how long the client may then take to read the refusal.
	refusalLimit = time.Second
	// refusalBytes bounds what is read of such a request.
	refusalBytes = 64 << 10
	// maxRefusals bounds how many clients get a refusal at once. Further ones are cut off
	// without one.
	maxRefusals = 64
	// maxHandshakes bounds how many TLS handshakes are under way on one socket. Further
	// clients wait. It is more than one client address may have connections.
	maxHandshakes = 256
	// alertDelay is how long a client has to send its first request before it is told that
	// its certificate is refused.
	alertDelay = 50 * time.Millisecond
	// refusalLogInterval is how often a handshake that fails is worth a warning.
	refusalLogInterval = time.Second
)
