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
	// refusalPause is how long the listener waits for the request of a client that exceeds its
	// connection limit, before it sends the 429 response anyway.
	refusalPause = 200 * time.Millisecond
	// refusalLimit is how long a refused client has to read the error before its connection is
	// closed.
	refusalLimit = time.Second
	// refusalBytes is the maximum number of bytes that are read and discarded from a refused
	// connection.
	refusalBytes = 64 << 10
	// maxRefusals is the maximum number of connections that are being sent a 429 response at once.
	// Further refused connections are closed without a response.
	maxRefusals = 64
	// maxHandshakes is the maximum number of concurrent TLS handshakes on one listener. Further
	// clients wait.
	maxHandshakes = 256
	// alertDelay is how long the alert that rejects a client's certificate is delayed, so that the
	// client can send its first request. See [lateAlert].
	alertDelay = 50 * time.Millisecond
	// refusalLogInterval is the minimum time between two warnings about failed TLS handshakes.
	refusalLogInterval = time.Second
)
