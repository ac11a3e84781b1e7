package membership

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
)

// Members wraps the gossip pool. It hides the members of other clusters, and looks up servers by
// node ID.
type Members struct {
	*gossip.Pool
	Cluster *Cluster
	// ID is this agent's node ID, and Address is the address of its server RPC port.
	ID, Address string
	// Raft is this server's [consensus.Node]. It is nil on a client agent, and while a server has not
	// opened its Raft data.
	Raft interface{ Peers() []consensus.Peer }

	leaving   atomic.Bool
	departing atomic.Bool // set by [Departure.Prepare], even if the leave is then refused
	joined    atomic.Pointer[joined]
}

// Peers returns the servers in this agent's copy of the Raft configuration, if it has one.
func (m *Members) Peers() []consensus.Peer {
	if m.Raft == nil {
		return nil
	}
	return m.Raft.Peers()
}

// Members returns the pool's members, except those whose tags name another cluster. The pool can
// contain such members if two pools merged before their cluster IDs were known.
func (m *Members) Members() []gossip.Member { return m.withoutForeign(m.Pool.Members()) }

// Servers returns the servers among [Members.Members].
func (m *Members) Servers() []gossip.Member { return m.withoutForeign(m.Pool.Servers()) }

func (m *Members) withoutForeign(list []gossip.Member) []gossip.Member {
	own := m.Cluster.ID()
	if own == ([16]byte{}) {
		return list
	}
	text := clusterText(own)
	return slices.DeleteFunc(list, func(member gossip.Member) bool {
		if member.Tags[gossip.ClusterTag] == text {
			return false
		}
		id, ok := clusterOf(&member)
		return ok && id != own
	})
}

// Server returns the server with the node ID. If several members have that ID, it prefers a live
// one.
func (m *Members) Server(id string) (gossip.Member, bool) {
	var found gossip.Member
	ok := false
	for _, member := range m.Pool.Servers() {
		if member.ID == id && (!ok || member.Status == gossip.Alive) {
			found, ok = member, true
		}
	}
	return found, ok
}

// ServerName returns the node name of the server with an ID, or "" if it is not a member.
func (m *Members) ServerName(id string) string {
	server, _ := m.Server(id)
	return server.Name
}

// Resolve returns the RPC address of the server with the node ID. It fails for a server whose
// release is too old, so that this agent sends it neither requests nor the Raft log.
func (m *Members) Resolve(id string) (string, error) {
	server, ok := m.Server(id)
	if !ok {
		return "", fmt.Errorf("no server with the ID %s is a member", id)
	}
	if err := server.CheckRelease(); err != nil {
		return "", fmt.Errorf("server %s is refused: %w", server.Name, err)
	}
	return server.ServerAddress(), nil
}

// ServerAddress returns the RPC address of the server with the node ID, which may be this agent. It
// returns the ID itself if no member has that ID.
func (m *Members) ServerAddress(id string) string {
	if id == m.ID {
		return m.Address
	}
	if server, ok := m.Server(id); ok {
		return server.ServerAddress()
	}
	return id
}

// Watch watches the servers in the gossip pool until ctx is canceled. After each change, it calls
// met for every other server. It also calls gone for every server that has failed or left, so that
// requests to that server can move to another one.
//
// When a server appears or returns, Watch asks r for an anti-entropy sync, because the servers may
// have considered this agent gone and removed its node. It also does so when a server's protocol
// version changes, because a registration may have been waiting for that server's upgrade.
func (m *Members) Watch(ctx context.Context, r Registry, gone, met func(id string)) error {
	changed, cancel := m.Subscribe()
	defer cancel()
	type process struct{ id, version string }
	alive := map[string]process{} // the live servers, by name
	places := 0
	for {
		if n := m.Renames(); n != places {
			// This node was renamed. Ask for an anti-entropy sync, because the leader may have
			// registered the node under its former name in the meantime.
			places = n
			r.Replaced()
		}
		back, now := false, map[string]process{}
		for _, member := range m.Pool.Servers() {
			if member.ID == m.ID {
				continue
			}
			if member.Status != gossip.Alive && member.Status != gossip.Leaving && !m.livesElsewhere(member) {
				gone(member.ID)
			}
			met(member.ID)
			if member.Status == gossip.Alive {
				now[member.Name] = process{member.ID, member.Tags[VersionTag]}
				back = back || alive[member.Name] != now[member.Name]
			}
		}
		if len(alive) == 0 && len(now) > 0 {
			m.joined.Store(&joined{r, time.Now()})
		}
		alive = now
		if back {
			r.ServersUp()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

// livesElsewhere reports whether the member's node ID belongs to a live server, which is the case
// after a rename.
func (m *Members) livesElsewhere(member gossip.Member) bool {
	other, ok := m.Server(member.ID)
	return ok && other.Status == gossip.Alive
}
