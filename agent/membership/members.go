package membership

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
)

// Members are the members of the pool, as this agent's cluster has to do with them.
type Members struct {
	*gossip.Pool
	Cluster *Cluster
	// ID and Address are this agent's node ID and where its server port is reached.
	ID, Address string
	// Peers lists the servers that take part in Raft, as far as this agent knows: none on a
	// client agent.
	Peers func() []consensus.Peer

	leaving   atomic.Bool
	departing atomic.Bool // set by [Departure.Prepare], which may still refuse to leave
	joined    atomic.Pointer[joined]
}

// Members lists those that do not say they belong to another cluster: two pools may have
// met before their clusters were known.
func (m *Members) Members() []gossip.Member { return m.withoutForeign(m.Pool.Members()) }

// Servers lists those of [Members.Members] that are servers.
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

// Server finds a server by its ID: one that lives, if there are several.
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

// Resolve finds the address of another server's port by the server's ID.
func (m *Members) Resolve(id string) (string, error) {
	if server, ok := m.Server(id); ok {
		return net.JoinHostPort(server.Addr.String(), server.Tags["port"]), nil
	}
	return "", fmt.Errorf("no server with the ID %s is a member", id)
}

// ServerAddress is where a server's port is reached, this agent's among them, or the
// server's ID while no member has it.
func (m *Members) ServerAddress(id string) string {
	if id == m.ID {
		return m.Address
	}
	address, err := m.Resolve(id)
	if err != nil {
		return id
	}
	return address
}

// Follow tells gone of servers that failed or left, so that who waits for them looks for
// another, and met of every server. When servers are there that were not, the catalog is
// compared soon: they may have taken this agent for gone.
func (m *Members) Follow(ctx context.Context, r Registry, gone, met func(id string)) error {
	changed, cancel := m.Subscribe()
	defer cancel()
	alive := map[string]string{} // the IDs of the servers, by name
	places := 0
	for {
		if n := m.Places(); n != places {
			// What the leader wrote of this node meanwhile may be that of its former name.
			places = n
			r.Replaced()
		}
		back, now := false, map[string]string{}
		for _, member := range m.Pool.Servers() {
			if member.ID == m.ID {
				continue
			}
			if member.Status != gossip.Alive && member.Status != gossip.Leaving && !m.livesElsewhere(member) {
				gone(member.ID)
			}
			met(member.ID)
			if member.Status == gossip.Alive {
				now[member.Name] = member.ID
				back = back || alive[member.Name] != member.ID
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

// livesElsewhere reports whether the server with the ID of a member is alive by another
// name.
func (m *Members) livesElsewhere(member gossip.Member) bool {
	other, ok := m.Server(member.ID)
	return ok && other.Status == gossip.Alive
}
