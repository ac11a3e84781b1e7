package systemd

import "time"

const (
	// joinTimeout is how long an agent tries to join a cluster before it reports readiness anyway.
	// systemd fails a start after 90 s, and a tool that starts servers one by one waits for each to
	// be ready.
	joinTimeout = 30 * time.Second
	// slowStart is the interval at which a starting agent asks the service manager to extend the
	// start timeout. startExtension is the additional time that each request asks for.
	slowStart      = 5 * time.Second
	startExtension = time.Minute
	// sendLimit is the timeout for sending one message. A write blocks if the service manager hangs
	// and its socket fills up.
	sendLimit = time.Second
)
