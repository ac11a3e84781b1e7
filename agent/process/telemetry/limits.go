package telemetry

import "time"

const (
	// interval is the period over which values are aggregated for the JSON output.
	interval = 10 * time.Second
	// pollInterval is how often [Registry.Run] polls the gauges of the process and the agent. Each
	// aggregation interval ends right after a poll, so that its gauges are current.
	pollInterval = 5 * time.Second
	// minRetention is the minimum time for which a series is kept after its last update.
	minRetention = time.Minute
	// quantileAge is the minimum time for which a value contributes to a timer's quantiles. Old
	// values are discarded in steps of this length, so a value contributes for at most twice as
	// long.
	quantileAge = time.Minute
)

// Limits for sending metrics to statsd servers.
const (
	pushInterval = time.Second
	// redialInterval is how often a UDP socket is dialed again. The server's address may change,
	// and UDP would not report that. It is also the delay before an unreachable server is tried
	// again.
	redialInterval = 10 * time.Second
	pushTimeout    = time.Second
	// recoveryPushes is the number of consecutive pushes without an error after which a server
	// counts as reachable again.
	recoveryPushes = 3
	// maxPacket is the maximum payload in bytes. With all headers, it fits in one Ethernet frame.
	maxPacket = 1400
	// maxValues is the maximum number of lines sent for one timer in each push.
	maxValues = 10
)
