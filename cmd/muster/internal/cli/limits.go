package cli

import "time"

const (
	// MaxData is the maximum size in bytes of data read into memory. It guards against a mistyped
	// path; the agent has its own, lower limit for values.
	MaxData = 64 << 20
	// maxTokenFile is the maximum size of a token file in bytes.
	maxTokenFile = 64 << 10
	// maxErrorBody is the maximum number of bytes read from an error response.
	maxErrorBody = 64 << 10
	// requestTimeout exceeds the longest time that an agent waits before it responds to a command.
	requestTimeout = 90 * time.Second
	// connectTimeout limits the TCP handshake, and the TLS handshake.
	connectTimeout = 10 * time.Second
	// fallbackTimeout limits the TCP handshake if there are other agents. It allows for one retransmission.
	fallbackTimeout = 1500 * time.Millisecond
	// probeDelay is how long a command connects to one agent before it tests the others.
	probeDelay = 250 * time.Millisecond
	// maxFallbacks is the number of other agents that a command tries.
	maxFallbacks = 8
	// completionTimeout limits how long shell completion waits for the agent.
	completionTimeout = 500 * time.Millisecond
	// progressInterval is the delay before the first progress update, and between updates.
	progressInterval = time.Second
	// maxComparedName is the number of bytes that suggestions compare. A DNS label fits.
	maxComparedName = 64
	// maxRedirects allows for proxies in front of the agent and stops redirect loops.
	maxRedirects = 10
)

// maxAdvisedInstances is the number of instances that the advice for an unknown ID lists. Many nodes can have one ID.
const maxAdvisedInstances = 5

// maxForeignBody is the number of bytes that an error quotes from another program's response, which may be a whole web page.
const maxForeignBody = 200
