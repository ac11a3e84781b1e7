package gossip

import (
	"context"
	"maps"
	"strconv"
	"time"
)

const (
	// PredecessorTag is the tag in which a server names the cluster from whose data its own was recovered.
	PredecessorTag = "recovered_from"
	// RecoveringTag marks a server that is prepared for a recovery, and does not serve yet. The value describes its data.
	RecoveringTag = "recovering"
)

// sameFamily reports whether two cluster IDs have the same second half, which every recovery after release 0.8 keeps.
func sameFamily(a, b string) bool { return len(a) == 32 && len(b) == 32 && a[16:] == b[16:] }

// recoveredAt returns when a server's cluster was recovered, or zero if its ID has no time.
func recoveredAt(tags map[string]string) time.Time {
	if id := tags[ClusterTag]; sameFamily(id, tags[PredecessorTag]) {
		if at, err := strconv.ParseUint(id[8:16], 16, 32); err == nil {
			return time.Unix(int64(at), 0)
		}
	}
	return time.Time{}
}

// related reports whether two servers belong to different clusters that a recovery has separated.
func related(a, b map[string]string) bool {
	if a[ClusterTag] == "" || b[ClusterTag] == "" || a[ClusterTag] == b[ClusterTag] {
		return false
	}
	return sameFamily(a[ClusterTag], b[ClusterTag]) || a[PredecessorTag] == b[ClusterTag] || b[PredecessorTag] == a[ClusterTag] ||
		(a[PredecessorTag] != "" && a[PredecessorTag] == b[PredecessorTag])
}

// succeeds reports whether the cluster of one server is a later history than that of another. Descent takes precedence over clocks.
func succeeds(a, b map[string]string) bool {
	return related(a, b) && b[PredecessorTag] != a[ClusterTag] && (a[PredecessorTag] == b[ClusterTag] || recoveredAt(a).After(recoveredAt(b)))
}

// Recovered returns when this server's cluster was recovered. It is zero if that never happened, or under release 0.8 or earlier.
func (m *Member) Recovered() time.Time { return recoveredAt(m.Tags) }

// Succeeds reports whether this server's cluster shares a past with the other's, and is the later history.
func (m *Member) Succeeds(other Member) bool { return succeeds(m.Tags, other.Tags) }

// avoids reports whether this client agent, which has no cluster, must not follow a server. It never returns to an earlier
// history, and after a start it looks for its own servers before it follows a later one.
func (i *identity) avoids(tags map[string]string) bool {
	home := i.home.Load()
	return home != nil && tags["role"] == RoleServer && related(*home, tags) && (succeeds(*home, tags) || time.Since(i.started) < homeFirst)
}

// setHome makes the cluster of a server the one that this client agent has followed last, and reports whether that is a change.
func (i *identity) setHome(server map[string]string) bool {
	home := map[string]string{ClusterTag: server[ClusterTag], PredecessorTag: server[PredecessorTag]}
	if old := i.home.Load(); i.server || home[ClusterTag] == "" || (old != nil && maps.Equal(*old, home)) {
		return false
	}
	i.home.Store(&home)
	return true
}

// rememberHome records the current cluster of a client agent. The table's mutex is held.
func (c *common) rememberHome() {
	var server map[string]string
	for _, r := range c.table.servers {
		if r.meta.tags[ClusterTag] == c.self.cluster() && server[PredecessorTag] == "" { // a server may lack space for that tag
			server = r.meta.tags
		}
	}
	if c.self.setHome(server) {
		c.table.unsaved = true
	}
}

// FollowsRecovery reports whether this is a client agent whose current or last cluster began with a recovery.
func (p *Pool) FollowsRecovery() bool {
	home := p.self.home.Load()
	return home != nil && (*home)[PredecessorTag] != ""
}

// JoinAnyHistory is [Pool.Join] for an operator's request. A client agent without servers then also follows an earlier history.
func (p *Pool) JoinAnyHistory(ctx context.Context, addresses []string) (int, error) {
	if p.self.cluster() != "" {
		return p.Join(ctx, addresses)
	}
	home := p.self.home.Swap(nil)
	n, err := p.Join(ctx, addresses)
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	if n == 0 || len(p.table.servers.alive(p.self.name)) == 0 {
		p.self.home.CompareAndSwap(nil, home)
	}
	return n, err
}
