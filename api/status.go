package api

import (
	"context"

	"github.com/muster-sd/muster/internal/mvcc"
)

// statusLeader returns the address of the leader's server port, or "" if no leader is known.
//
// Applications call this endpoint from their own health checks. An agent that is configured to
// serve stale discovery results still works while the servers are unreachable. It then responds
// with an empty address instead of an error, as it does when the servers have no quorum. Muster's
// own tools still get the error, because it names the cause.
func statusLeader(c *call) (any, error) {
	if c.h.Server != nil && !c.isRemote() {
		if warning := c.h.Server.Warning(); warning != "" {
			c.w.Header().Set(warningHeader, warning)
		}
	}
	config := &c.h.Config
	if max(config.DiscoveryFallbackMaxStale, config.DiscoveryMaxStale) <= 0 || c.isRemote() || c.has("consistent") || c.isOwnTool() {
		return valueOrError(c.h.Status.Leader(c.r.Context(), c.datacenter()))
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), leaderStatusTimeout)
	defer cancel()
	leader, err := c.h.Status.Leader(ctx, c.datacenter())
	if code := mvcc.CodeOf(err); code == mvcc.RetryElsewhere || code == mvcc.RetryLater { // a rate limit is not an outage
		return nil, err
	}
	return leader, nil
}

// statusPeers returns the server port addresses of all Raft peers.
func statusPeers(c *call) (any, error) {
	peers, err := c.h.Status.Peers(c.r.Context(), c.datacenter())
	return valueOrError(nonNilList(peers), err)
}

// datacenters lists the known datacenters, the agent's own first.
func datacenters(c *call) (any, error) {
	names, err := c.h.Status.Datacenters(c.r.Context())
	return valueOrError(nonNilList(names), err)
}

// valueOrError converts a typed result and an error into the return values of a handler.
func valueOrError[T any](value T, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	return value, nil
}

// nonNilList returns list, or an empty slice if list is nil, so that the result is encoded as []
// instead of null.
func nonNilList[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

// nonNilMap returns an empty map instead of nil, which JSON would show as null.
func nonNilMap(m map[string]string) map[string]string {
	if m == nil {
		return map[string]string{}
	}
	return m
}
