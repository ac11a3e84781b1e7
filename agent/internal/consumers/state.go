package consumers

import (
	"cmp"
	"time"

	"github.com/muster-sd/muster/catalog/consumer"
)

// target describes the list that clients need.
type target struct {
	consumer.Version
	// EmptySuffices is set if an empty list is as good, because the service has no instance or the wait is for a removal.
	EmptySuffices bool
	// InCatalog is set if an instance that clients should not use is still registered.
	InCatalog bool `json:",omitempty"`
	// Idle is the silence after which a client is no longer waited for.
	Idle time.Duration
}

// isMetBy reports whether a version includes the target's changes. The indexes of two generations are unrelated.
func (t target) isMetBy(v consumer.Version) bool {
	return v.Index > 0 && v.Index >= t.Index && v.Cluster == t.Cluster && v.Recovery == t.Recovery
}

// observation is what an agent knows about one query of a client.
type observation struct {
	// has is the version that the client has, and empty whether that list has no instance.
	has   consumer.Version
	empty bool
	// silence is the time without a sign of interest, and ttl the time for which the client may cache a response.
	silence, ttl time.Duration
	// reconnects is set if the client keeps its list while it has no connection, and denied if its token was recently rejected.
	reconnects, denied bool
}

func (t target) stateOf(o observation) consumer.State {
	switch {
	case t.isMetBy(o.has), o.empty && t.EmptySuffices:
		return consumer.Current
	case o.silence <= t.Idle+o.ttl: // behind a resolver, a client's next poll after the TTL is the first to arrive
		return consumer.Behind
	case o.denied:
		return consumer.Denied
	case o.reconnects && o.silence < reconnectTime:
		return consumer.Disconnected
	}
	return consumer.Idle
}

// urgency orders the states. A client with several queries has the most urgent of their states.
func urgency(s consumer.State) int {
	switch s {
	case consumer.Behind:
		return 5
	case consumer.IgnoresHealth:
		return 4
	case consumer.Denied:
		return 3
	case consumer.Disconnected:
		return 2
	case consumer.Current:
		return 1
	}
	return 0
}

// compareConsumers puts the consumers that are behind first.
func compareConsumers(a, b consumer.Consumer) int {
	if c := cmp.Compare(urgency(b.State), urgency(a.State)); c != 0 {
		return c
	}
	return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Address, b.Address), cmp.Compare(a.Channel, b.Channel),
		cmp.Compare(a.Program, b.Program), cmp.Compare(a.AccessorID, b.AccessorID))
}
