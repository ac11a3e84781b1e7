package consumers

import (
	"cmp"
	"slices"
	"time"

	"github.com/muster-sd/muster/catalog/consumer"
)

// target describes the version of a service's instance list that clients must have to count as
// current.
type target struct {
	consumer.Version
	// EmptySuffices is set if a client with an empty list also counts as current. That is the case
	// if the service has no instances, or if the request only waits for clients to drop selected
	// instances.
	EmptySuffices bool
	// InCatalog is set if an instance that clients should not use is still registered.
	InCatalog bool `json:",omitempty"`
	// OnlyDrained is set if all of those instances are drained, so that passing=false omits them.
	OnlyDrained bool `json:",omitempty"`
	// Idle is how long a client must have made no request before the server stops waiting for it.
	Idle time.Duration
}

// isMetBy reports whether the version v is at least as new as the target. Both must come from the
// same cluster and the same disaster recovery, because their Raft indexes are not comparable
// otherwise.
func (t target) isMetBy(v consumer.Version) bool {
	return v.Index > 0 && v.Index >= t.Index && v.Cluster == t.Cluster && v.Recovery == t.Recovery
}

// observation is what an agent knows about one query of a client.
type observation struct {
	// has is the version of the client's instance list. The field empty is true if that list has no
	// instances.
	has   consumer.Version
	empty bool
	// silence is how long the client has shown no interest in the service. ttl is how long the
	// client may cache a response.
	silence, ttl time.Duration
	// reconnects is set for a kind of client that keeps its list while it is disconnected, as xDS
	// clients do. denied is set if the client's token was recently rejected.
	reconnects, denied bool
}

func (t target) stateOf(o observation) consumer.State {
	switch {
	case t.isMetBy(o.has), o.empty && t.EmptySuffices:
		return consumer.Current
	case o.silence <= t.Idle+o.ttl:
		// The client still counts as active and outdated. The idle time is extended by the TTL,
		// because a caching resolver hides the client's lookups from the agent until the TTL has
		// expired.
		return consumer.Behind
	case o.denied:
		return consumer.Denied
	case o.reconnects && o.silence < reconnectTime:
		return consumer.Disconnected
	}
	return consumer.Idle
}

// urgency ranks a state by how much it needs the operator's attention; higher is more urgent. A
// client with several queries is reported with the most urgent of their states.
func urgency(s consumer.State) int {
	ascending := []consumer.State{consumer.Current, consumer.Disconnected, consumer.Denied, consumer.IgnoresHealth, consumer.Behind}
	return slices.Index(ascending, s) + 1
}

// compareConsumers sorts consumers by the urgency of their state, so that those with an outdated
// list come first.
func compareConsumers(a, b consumer.Consumer) int {
	if c := cmp.Compare(urgency(b.State), urgency(a.State)); c != 0 {
		return c
	}
	return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Address, b.Address), cmp.Compare(a.Channel, b.Channel),
		cmp.Compare(a.Program, b.Program), cmp.Compare(a.AccessorID, b.AccessorID))
}
