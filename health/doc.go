// Package health stores the states of checks and joins them with nodes and instances for DNS and
// HTTP queries. It also decides how traffic is balanced.
//
// [Distribute] computes each instance's share of the traffic for DNS, HTTP and xDS, from its
// checks, weights and zone. A [Drain] takes an instance or node out of service. A [TrafficPolicy]
// overrides the registered weights. It can also keep traffic in the caller's zone, and make a
// service fail open, which means that failed instances get traffic too when too few are healthy.
//
// The package has no I/O, clock or goroutines. Package health/check runs checks.
//
// This package is part of the agent's implementation. Programs should import only
// [github.com/muster-sd/muster/api/client] and, in tests,
// [github.com/muster-sd/muster/agent/agenttest].
package health
