package gossip

import (
	"context"
	"maps"
	"strconv"
	"time"
)

const (
	// PredecessorTag is the tag of a server whose cluster was created by a disaster recovery. It
	// holds the ID of the cluster whose data was recovered.
	PredecessorTag = "recovered_from"
	// RecoveringTag marks a server that is prepared for a disaster recovery, and does not serve
	// requests yet. The value describes the server's data, so that such servers can be ranked.
	RecoveringTag = "recovering"
)

// SameFamily reports whether two cluster IDs have the same second half. Since release 0.9, a
// recovery keeps that half of the ID, so it identifies the clusters that descend from one original
// cluster.
func SameFamily(a, b string) bool { return len(a) == 32 && len(b) == 32 && a[16:] == b[16:] }

// recoveredAt returns the time of the recovery that created the cluster of the server with the
// given tags. The time is encoded in the cluster ID. It returns zero if the ID contains no time.
func recoveredAt(tags map[string]string) time.Time {
	if id := tags[ClusterTag]; SameFamily(id, tags[PredecessorTag]) {
		if at, err := strconv.ParseUint(id[8:16], 16, 32); err == nil {
			return time.Unix(int64(at), 0)
		}
	}
	return time.Time{}
}

// related reports whether the servers with the tags a and b belong to different clusters that have
// a common origin, because at least one of the clusters was created by a recovery.
func related(a, b map[string]string) bool {
	if a[ClusterTag] == "" || b[ClusterTag] == "" || a[ClusterTag] == b[ClusterTag] {
		return false
	}
	return SameFamily(a[ClusterTag], b[ClusterTag]) || a[PredecessorTag] == b[ClusterTag] || b[PredecessorTag] == a[ClusterTag] ||
		(a[PredecessorTag] != "" && a[PredecessorTag] == b[PredecessorTag])
}

// succeeds reports whether the clusters of the servers with the tags a and b are related, and a's
// cluster is the later one. A cluster that was recovered directly from the other is always the
// later one. Otherwise the times of the recoveries decide.
func succeeds(a, b map[string]string) bool {
	return related(a, b) && b[PredecessorTag] != a[ClusterTag] && (a[PredecessorTag] == b[ClusterTag] || recoveredAt(a).After(recoveredAt(b)))
}

// Recovered returns when this server's cluster was created by a disaster recovery. It returns zero
// if the cluster was never recovered, or was recovered by release 0.8 or earlier.
func (m *Member) Recovered() time.Time { return recoveredAt(m.Tags) }

// Succeeds reports whether this server's cluster supersedes the cluster of other. That is the case
// if it was recovered from that cluster, or if both have a common origin and it was recovered
// later.
func (m *Member) Succeeds(other Member) bool { return succeeds(m.Tags, other.Tags) }

// avoids reports whether this client agent, while it has no cluster ID, must reject the server with
// the given tags. The agent never returns to a cluster that its last cluster superseded through a
// recovery. For homeFirst after it starts, it also rejects all other related clusters, to give its
// own servers time to respond.
func (i *identity) avoids(tags map[string]string) bool {
	home := i.home.Load()
	return home != nil && tags["role"] == RoleServer && related(*home, tags) && (succeeds(*home, tags) || time.Since(i.started) < homeFirst)
}

// setHome records the cluster in a server's tags as this client agent's last cluster, and reports
// whether that is a change. It does nothing on a server.
func (i *identity) setHome(server map[string]string) bool {
	home := map[string]string{ClusterTag: server[ClusterTag], PredecessorTag: server[PredecessorTag]}
	if old := i.home.Load(); i.server || home[ClusterTag] == "" || (old != nil && maps.Equal(*old, home)) {
		return false
	}
	i.home.Store(&home)
	return true
}

// rememberHome records a client agent's current cluster in identity.home, and marks the snapshot
// for saving if that is a change. The caller must hold the table's mutex.
func (c *common) rememberHome() {
	var server map[string]string
	for _, r := range c.table.servers {
		// Prefer the tags of a server that has PredecessorTag. Not every server of a recovered
		// cluster has that tag, because a server omits it if its other tags use up the size limit.
		if r.meta.tags[ClusterTag] == c.self.cluster() && server[PredecessorTag] == "" {
			server = r.meta.tags
		}
	}
	if c.self.setHome(server) {
		c.table.unsaved = true
	}
}

// FollowsRecovery reports whether this is a client agent whose current or last cluster was created
// by a disaster recovery.
func (p *Pool) FollowsRecovery() bool {
	home := p.self.home.Load()
	return home != nil && (*home)[PredecessorTag] != ""
}

// JoinAnyHistory is like [Pool.Join], but is meant for a join that an operator requested. It lets a
// client agent without servers join even a cluster that a recovery has superseded, which the agent
// otherwise rejects.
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
