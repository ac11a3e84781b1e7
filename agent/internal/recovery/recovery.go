// Package recovery keeps one history of a cluster in service. It decides whether a prepared server begins a recovery, and
// whether a running server has been replaced by one or is a copy of another. DESIGN.md has the rules and their reasons.
package recovery

import (
	"context"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
)

// Status is what a server reports about itself.
type Status struct {
	// Cluster is its cluster ID, and Leader the node ID of its leader. Either is empty if it is unknown.
	Cluster, Leader string
	Voters          []string
	LastIndex       uint64
	// Now is its wall clock.
	Now time.Time
	// Account is nil for a server of release 0.8 or earlier.
	Account *Account
}

// Account is a server's evidence about recoveries.
type Account struct {
	// Outages are the periods in which the server had no leader, except those in which it knows that its cluster had one.
	Outages Outages `json:",omitempty"`
	// Age is the time since this process recovered the cluster, or zero. Changes of the wall clock do not affect it.
	Age time.Duration `json:",omitempty"`
	// Address is its advertised server address, and Uptime the monotonic time since it opened its Raft data. Releases up
	// to 0.9 send neither.
	Address string        `json:",omitempty"`
	Uptime  time.Duration `json:",omitempty"`
	// Moves describes how its data left each former address. Releases up to 0.10 neither send nor record that.
	Moves map[string]Move `json:",omitempty"`
}

// Move is a change of address after which a server has had a leader.
type Move struct {
	// Index is the last log index with which the data left the former address.
	Index uint64
	// Age is the time since the start at the next address.
	Age time.Duration
}

// StatusFunc requests the status of the server with a node ID.
type StatusFunc func(ctx context.Context, id string) (Status, error)

// liveOthers returns the live servers other than self that match.
func liveOthers(servers []gossip.Member, self string, match func(gossip.Member) bool) (ids []string) {
	for _, m := range servers {
		if m.Status == gossip.Alive && m.ID != self && match(m) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}
