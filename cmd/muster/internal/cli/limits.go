package cli

import "time"

const (
	// MaxData is the maximum size in bytes of the data that a command reads into memory. It guards
	// against reading a huge file because of a mistyped path. The agent has its own, lower limit
	// for values.
	MaxData = 64 << 20
	// Concurrency is the number of requests that a command sends to an agent at a time, if it needs
	// one request for each of many objects. It is small, because the command shares the agent's
	// limit of connections with all other clients on its host.
	Concurrency = 8
	// overloadPause is how long [ForEach] waits before it repeats a call, so that a rate limit admits
	// requests again.
	overloadPause = time.Second
	// maxTokenFile is the maximum size of a token file in bytes.
	maxTokenFile = 64 << 10
	// maxErrorBody is the maximum number of bytes read from an error response.
	maxErrorBody = 64 << 10
	// requestTimeout is the default timeout of a request. It exceeds the longest time that an agent
	// waits before it responds to a command.
	requestTimeout = 90 * time.Second
	// connectTimeout is the default timeout of the TCP handshake, and separately of the TLS
	// handshake.
	connectTimeout = 10 * time.Second
	// fallbackTimeout is the timeout of the TCP handshake if there are fallback agents to try. It
	// is long enough for one retransmission.
	fallbackTimeout = 1500 * time.Millisecond
	// probeDelay is how long a command tries to connect to one agent before it also tests whether
	// the fallback agents accept connections.
	probeDelay = 250 * time.Millisecond
	// maxFallbacks is the maximum number of fallback agents that a command tries.
	maxFallbacks = 8
	// completionTimeout limits how long shell completion waits for the agent.
	completionTimeout = 500 * time.Millisecond
	// progressInterval is the delay before the first progress update, and between updates.
	progressInterval = time.Second
	// maxComparedName is the length in bytes of the longest name for which [Closest] looks for a
	// similar one. No command or flag is that long.
	maxComparedName = 64
	// maxRedirects is the limit on the HTTP redirects of one request. It allows for proxies in
	// front of the agent, and stops redirect loops.
	maxRedirects = 10
)

// maxAdvisedInstances is the maximum number of instances that [WithInstanceAdvice] names in one
// sentence. The limit is needed because the same instance ID can be registered on many nodes.
const maxAdvisedInstances = 5

// maxForeignBody is the number of bytes that an error quotes from another program's response, which
// may be a whole web page.
const maxForeignBody = 200
