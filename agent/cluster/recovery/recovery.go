// Package recovery keeps a recovered cluster from running beside the cluster that it replaces, and
// a copy of a server from running beside its original. A recovery starts a new cluster from a
// surviving server or a snapshot, after the quorum is lost.
//
// [Turn] decides whether a server that an operator has prepared for a recovery may begin it.
// [Monitor] decides whether a running server must stop, because a recovery has replaced its cluster
// or its data is a copy. [Gate] keeps a new leader from serving until the Monitor has decided about
// a recovery. DESIGN.md has the rules and their reasons.
package recovery

import (
	"context"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
)

// Status is what a server reports about itself.
type Status struct {
	// Cluster is the server's cluster ID, and Leader is the node ID of its leader. Each is empty if
	// it is unknown.
	Cluster, Leader string
	Voters          []string
	LastIndex       uint64
	// Now is the server's wall-clock time.
	Now     time.Time
	Account Account
}

// Account is the part of a server's status from which other servers decide whether they must stop:
// its outages, its uptime and its changes of address.
type Account struct {
	// Outages lists the periods in which the server had no leader, except those in which it knows
	// that the rest of its cluster had one.
	Outages Outages `json:",omitempty"`
	// Age is the time since the server's process recovered the cluster, or zero if it did not. It
	// is measured on the monotonic clock. It is therefore correct even if the host's wall clock was
	// wrong during the recovery.
	Age time.Duration `json:",omitempty"`
	// Address is the server's advertised server address, and Uptime is the monotonic time since it
	// opened its Raft data.
	Address string        `json:",omitempty"`
	Uptime  time.Duration `json:",omitempty"`
	// Moves lists the addresses at which the server's data directory was used before, and when it
	// was moved from each.
	Moves map[string]Move `json:",omitempty"`
}

// Move describes a change of a server's address, after which the server has had a leader.
type Move struct {
	// Index is the index of the last Raft log entry that the server's data directory held when it
	// was first started at the new address.
	Index uint64
	// Age is how long ago the server was first started at the new address.
	Age time.Duration
}

// Inspector requests the status of a server in the gossip pool; see membership.Inspector.
type Inspector interface {
	RecoveryStatus(ctx context.Context, id string) (Status, error)
}

// Outside requests the status of the server at an address, which may belong to any cluster; see
// membership.Outside. The request fails if that server has another node ID than id.
type Outside interface {
	RecoveryStatus(ctx context.Context, id, address string) (Status, error)
}

// liveOthers returns the node IDs of the live servers, other than self, for which match returns
// true.
func liveOthers(servers []gossip.Member, self string, match func(gossip.Member) bool) (ids []string) {
	for _, m := range servers {
		if m.Status == gossip.Alive && m.ID != self && match(m) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}
