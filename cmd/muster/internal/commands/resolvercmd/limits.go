package resolvercmd

import "time"

const (
	// programTimeout limits each program that the command runs. Restarting Docker waits for its containers.
	programTimeout = 5 * time.Minute
	// lookupTimeout limits a query to a DNS server on this host.
	lookupTimeout = 5 * time.Second
	// settleTimeout is the time that systemd-resolved gets to use new settings, and settlePause the time
	// between lookups until then.
	settleTimeout = 10 * time.Second
	settlePause   = 500 * time.Millisecond
	// maxDomain is the length of the longest domain, in bytes, that leaves room for the test name.
	maxDomain = 253 - len(probePrefix)
)
