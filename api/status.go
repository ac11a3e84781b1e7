package api

import (
	"context"

	"github.com/muster-sd/muster/kv/mvcc"
)

// statusLeader returns the server address of the leader, which is empty if none is known.
//
// Applications call it from their own health checks. An agent that serves discovery without servers therefore responds
// during their outage as it does without a quorum. Muster's own tools get the error, which names the cause.
func statusLeader(c *call) (any, error) {
	config := &c.h.Config
	if max(config.DiscoveryFallbackMaxStale, config.DiscoveryMaxStale) <= 0 || c.isRemote() || c.has("consistent") || c.isOwnTool() {
		return valueOrError(c.h.Status.Leader(c.r.Context(), c.datacenter()))
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), leaderStatusTimeout)
	defer cancel()
	leader, err := c.h.Status.Leader(ctx, c.datacenter())
	if code := mvcc.CodeOf(err); code == mvcc.RetryElsewhere || code == mvcc.RetryLater { // a rate limit is no outage
		return nil, err
	}
	return leader, nil
}

// statusPeers tells the server ports of all who take part.
func statusPeers(c *call) (any, error) {
	peers, err := c.h.Status.Peers(c.r.Context(), c.datacenter())
	return valueOrError(nonNilList(peers), err)
}

// datacenters lists the known datacenters, the agent's own first.
func datacenters(c *call) (any, error) {
	names, err := c.h.Status.Datacenters(c.r.Context())
	return valueOrError(nonNilList(names), err)
}

// valueOrError is an answer, or the error instead.
func valueOrError[T any](value T, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	return value, nil
}

// nonNilList is a list that is never null.
func nonNilList[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}
